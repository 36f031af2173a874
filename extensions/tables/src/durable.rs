//! Durable actors: keyed actors and singletons whose state is loaded and stored for them.
//!
//! With `#[actor(name = "..", durable = Strict)]`, the actor's struct is its state, and each handler is one transaction. The
//! transaction includes the messages that the handler has sent with [`DurableCx::send`], and its jobs and reminders.
//! [`Idempotent`] makes a call safe to retry, and [`Outboxes`] lists the messages that cannot be delivered. The manual's page
//! "Durable actors" is the guide.
//!
//! # The state
//!
//! An optional, synchronous `init` returns the first state; without one, that is `Default::default()`. `init` runs at every
//! start, and a stored state replaces its result. Nothing is stored until a handler changes the state, sends or enqueues.
//!
//! The state may have 1 MiB. A field with `#[serde(skip)]` is not part of it, and is reset by every start and rollback, so get
//! resources from `cx.node().provided()`. To check changes of the type, add `Schemas::saved` to the schema lock.
//!
//! An actor that has used [`SaveState`](crate::SaveState) finds its state if the struct serializes like the type that was saved.
//! For example, `struct Counter(u64)` reads a `u64`. Of that trait, only `max_staleness` works in a durable actor. By default,
//! the actor stops handling messages 2 s after it has lost its store.
//!
//! # Changing the struct
//!
//! If a state is stored with names, a build keeps the fields that it does not know, so a rolling deployment or its rollback loses
//! none. That includes nested structs, even in an `Option` or an enum, but not those within collections, arrays and plain tuples.
//! A field that you have removed is kept too, until you list it in [`removed_fields`](Durable::REMOVED_FIELDS).
//!
//! Unknown fields are dropped with their struct: by `clear_state`, or by a commit that has `None` or another variant in its place.
//! Assigning another value of the same struct or variant keeps them. With `flatten`, they belong to the outer struct. While a state
//! has unknown fields, a handler is rolled back if its result cannot be stored with names, as with `Some(None)`.
//!
//! After you rename a field, older builds do not see its value, and may store their own under the old name. A build with
//! `#[serde(alias)]` then uses the value that was changed last. An older build began with the default, so to keep a sum,
//! first deploy the new name as an alias.
//!
//! # Commits and rollbacks
//!
//! A handler commits when it returns. One write stores the commits of many
//! handlers, and is retried through an outage, as with [`persist`](crate::SaveState::persist).
//!
//! A call or a reminder that returns an `Err` is rolled back, and the `Err` is its reply. If a refusal must be stored, as when
//! failed logins are counted, return it within `Ok`. A handler is also rolled back in these cases:
//!
//! | Cause | The error of a call without an idempotency key |
//! |---|---|
//! | it panics; the actor exits, unless the message was a durable send or a reminder, or had an idempotency key | `Down` |
//! | it handles a cast or an event, and returns an `Err` | |
//! | it handles a call, and sends to a receiver whose backlog is at its limit | `Overloaded` |
//! | its state, messages or jobs could never fit | `TooLarge`, or `BadMessage` on another node |
//! | a value cannot be encoded, an address or a job is invalid, a queue is full, or it casts through a `Ref` or starts a call | `BadMessage` |
//!
//! Unless the actor exits, the node reports `RolledBack`. A durable send stays stored and is retried, whereas an
//! ordinary cast becomes a dead letter.
//!
//! # Limits
//!
//! The state and the sends of one handler may have 3 MiB together, which is about 25,000 small messages.
//! Each send counts with the keys of both actors; if only those exceed the limit, the error is `BadMessage`.
//! Once about 64 MiB wait for one receiver, calls that send to it are
//! refused, but casts, events, reminders and durable sends never are. The tables keep 256 MiB of idempotency keys and replies, which is
//! over a million small ones; only hosts with a replica enforce that. They log a warning from three quarters on, the report
//! `idempotency_keys` shows the size, and [`forget_idempotency_keys`](crate::Tables::forget_idempotency_keys) makes room.
//!
//! A node delivers to a few hundred receivers at a time, so a large fan-out leaves room for callers and for other sends.
//!
//! # Side effects
//!
//! Replies, events that are published to a topic, and tasks follow the commit. A crash can lose them, and any exit of the actor, such as
//! for a move to another node, cancels its tasks. A rollback discards them,
//! and cancels the handler's timers, streams and `continue_with` events. To reach an actor that is not durable, cast or call within
//! `cx.task(async move { .. })`.
//!
//! Casts to a `Pid`, cancellations of timers and tasks, writes to caches and I/O happen at once, and a rollback does not undo them.

mod backlog;
mod client;
pub(crate) mod control;
mod conversion;
pub(crate) mod copying;
mod discarding;
mod expiry;
mod failing;
mod format;
mod heads;
mod idempotency;
mod in_memory;
mod inbox;
mod ledger;
mod listing;
mod loading;
mod local_calls;
mod markers;
mod marks;
mod memos;
mod queue;
mod receiver;
mod receiving;
pub(crate) mod record;
mod relay;
pub(crate) mod reminder_worker;
pub(crate) mod reminders;
pub(crate) mod report;
mod request_limit;
mod route;
mod row_store;
mod sending;
mod serving;
pub(crate) mod staging;
mod stored;
mod submit;
mod sweep;
mod turn;
mod upkeep;
mod waking;
pub(crate) mod wire;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::generated::Target;
use starlings_runtime::internal::durable::BoxedReply;
use starlings_runtime::internal::hosting::CxForHosting;
use starlings_runtime::{Addressable, Cx, Envelope, Ref, RefCall, WireError};

pub use client::{DurableError, Idempotent};
pub(crate) use control::ask_to_create;
use generated::{Receiver, Sending};
pub(crate) use in_memory::Book;
pub use listing::{Outboxes, Undelivered};

/// What the code that `#[actor]` generates calls.
#[doc(hidden)]
pub mod generated {
    pub use bytes::Bytes;
    pub use starlings_runtime::generated::returned::{PlainReply, Replied};

    pub use super::idempotency::answer_queued_calls;
    pub use super::in_memory::Receipt;
    pub use super::ledger::Answer;
    pub use super::loading::load;
    pub use super::receiver::Receiver;
    pub use super::reminder_worker::Codec;
    pub use super::sending::Sending;
    pub use super::serving::serve;
    pub use super::staging::decline_if;
    pub use super::sweep::host_task;
    pub use super::turn::end_turn;
}

/// Longer than the default retries of a job.
const DAY_SECS: u64 = 86_400;

/// A durable actor. `#[actor(name = "..", durable = Strict)]` implements this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a durable actor",
    note = "write `#[actor(name = \"..\", durable = Strict)]`"
)]
#[doc(alias("durable object", "persistence"))]
pub trait Durable: Addressable + Serialize + DeserializeOwned {
    /// What [`DurableCx::send`] returns. It has the actor's casts, and its calls that return nothing.
    type Sender<'a>;

    /// For how many seconds an idempotency key is kept: by default, a day. The option `idempotency_secs` sets this.
    /// A change does not affect the keys that are already stored.
    const IDEMPOTENCY_SECS: u64 = DAY_SECS;

    /// The stored fields that the program has [removed for good](self#changing-the-struct). The option
    /// `removed_fields("fax", "address.county")` sets this.
    ///
    /// A path consists of the stored names of fields and variants, and of the indexes in tuple structs. The next write of a state
    /// drops these fields. A field that the struct still has is not affected.
    const REMOVED_FIELDS: &'static [&'static str] = &[];

    /// The actor types to which this one sends.
    #[doc(hidden)]
    const RECEIVERS: &'static [Receiver];

    #[doc(hidden)]
    fn sender(to: Sending<'_, Self>) -> Self::Sender<'_>;

    /// Calls the hidden method that runs `serve`.
    #[doc(hidden)]
    fn request(to: Target, request: Bytes) -> RefCall<Self, Bytes>;

    /// The argument of a call of that method.
    #[doc(hidden)]
    fn request_in(message: &Self::Message) -> Option<&[u8]>;

    #[doc(hidden)]
    fn encode_stored(message: &Self::Message, out: &mut Envelope) -> Result<(), WireError>;

    #[doc(hidden)]
    fn decode_stored(method: &str, arguments: &[u8]) -> Result<Self::Message, WireError>;

    #[doc(hidden)]
    fn decode_stored_reply(method: &str, reply: &[u8]) -> Result<BoxedReply, WireError>;

    /// Runs the handler of a message, and appends its reply, or boxes that of a `#[local]` call. Returns whether it is an `Err`.
    #[doc(hidden)]
    fn apply(
        &mut self,
        message: Self::Message,
        cx: &mut Cx<Self>,
        out: &mut Envelope,
        local: &mut Option<BoxedReply>,
    ) -> Result<bool, WireError>;
}

/// A durable actor that may send to actors of type `B`: its own type, and those in its option `sends_to(..)`.
///
/// The list lets an instance wake its receivers. If they have another store, keep a type in it until its messages are delivered.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has not declared that it sends to `{B}`",
    note = "add `sends_to({B})` to the #[actor] attribute of `{Self}`"
)]
pub trait SendsTo<B>: Durable {}

/// Adds methods to the context of a durable actor. It is in the prelude.
pub trait DurableCx<A> {
    /// Sends a message when this handler commits, as in `cx.send(&to).deposit(amount)`.
    ///
    /// The message is stored in one write with the sender's state. The receiver applies it exactly once, after the earlier
    /// messages of this sender. The message does not need its sender any more, and after a lost node it waits for about 5 s.
    /// A receiver with another store gets the message more slowly, from any host of the sender's type.
    ///
    /// This returns no error, because a handler that then returned early would commit half of its work. Instead, the handler is
    /// [rolled back](self#commits-and-rollbacks).
    ///
    /// A stored argument goes to the parameter with its name, or else to a new parameter at its position, so a parameter must not be
    /// renamed and moved at once. Its type can change as that of a stored value can, and an added parameter must be an `Option`.
    ///
    /// # Panics
    /// In `init`.
    #[must_use = "call a method of the receiver on this value"]
    #[doc(alias("outbox", "transactional outbox", "exactly once", "saga"))]
    fn send<B: Durable>(&self, to: &Ref<B>) -> B::Sender<'_>
    where
        A: SendsTo<B>;

    /// Returns this actor's key, or its cluster name.
    fn key(&self) -> String;

    /// Deletes the stored state when this handler commits. The actor continues with its first state, and owns its record until it exits.
    ///
    /// This also cancels the reminders that the actor has set so far. Its messages are still delivered, and its idempotency
    /// keys stay with their replies until they expire. A later message starts it again. If its node crashes before it exits, a record
    /// with only its key stays until a host has started the actor again, as one does within seconds, and that instance exits.
    ///
    /// # Panics
    /// In `init`.
    #[doc(alias("delete", "remove"))]
    fn clear_state(&self);
}

impl<A: Durable> DurableCx<A> for Cx<A> {
    fn send<B: Durable>(&self, to: &Ref<B>) -> B::Sender<'_>
    where
        A: SendsTo<B>,
    {
        B::sender(Sending::new(self, to))
    }

    fn key(&self) -> String {
        match self.lasting_name() {
            Some((_kind, key)) => key.to_string(),
            None => String::new(),
        }
    }

    fn clear_state(&self) {
        let instance = staging::instance_for_staging(self);
        instance.state.lock().book().staged.clears_state = true;
        reminders::cancel_all(self);
    }
}
