//! Durable actors: keyed actors and singletons whose state is loaded and stored for them.
//!
//! With `#[actor(name = "..", durable = true)]`, the actor's struct is its state, and each handler is one transaction. The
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
//! `#[serde(alias)]` then uses the value under the new name, unless that is `None`. To lose no update, first deploy the new name as an alias.
//!
//! # Commits and rollbacks
//!
//! A handler commits when it returns. That includes the `Err` of a call, which is its reply. One write stores the commits of many
//! handlers, and is retried through an outage, as with [`persist`](crate::SaveState::persist).
//!
//! A handler is rolled back in these cases:
//!
//! | Cause | The error of a call without an idempotency key |
//! |---|---|
//! | it panics; the actor exits, unless the message was a durable send or a reminder, or had an idempotency key | `Down` |
//! | it handles a cast or an event, and returns an `Err` | |
//! | the outbox has no room for its messages | `Overloaded` |
//! | its state, messages or jobs could never fit | `TooLarge`, or `BadMessage` on another node |
//! | a value cannot be encoded, an address or a job is invalid, a queue is full, or it casts through a `Ref` or starts a call | `BadMessage` |
//!
//! Unless the actor exits, the node reports `RolledBack`. A durable send stays in its sender's outbox and is retried, whereas an
//! ordinary cast becomes a dead letter.
//!
//! A call's handler may fill the outbox to 256 KiB, and a durable send's handler to 512 KiB. Beyond that, the call or send must be retried.
//! So two actors that send each other requests block each other once both owe 512 KiB of answers, and report `Undelivered`.
//! The handlers of ordinary casts and events may send until state and outbox have 1 MiB together, and are then rolled back too.
//!
//! # Side effects
//!
//! Replies, events that are published to a topic, and tasks follow the commit. A crash can lose them, and any exit of the actor, such as
//! for a move to another node, cancels its tasks. A rollback discards them,
//! and cancels the handler's timers, streams and `continue_with` events. To reach an actor that is not durable, cast or call within
//! `cx.task(async move { .. })`.
//!
//! Casts to a `Pid`, cancellations of timers and tasks, writes to caches and I/O happen at once, and a rollback does not undo them.

mod book;
mod client;
mod courier;
mod ledger;
mod markers;
pub(crate) mod record;
mod reminders;
mod reminding;
mod replied;
mod serving;
mod turn;
mod wire;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_runtime::service::BoxedReply;
use starlings_runtime::{Addressable, Cx, Envelope, Ref, RefCall, Target, WireError};

pub(super) use book::Book;
pub use client::{DurableError, Idempotent, Outboxes, Undelivered};
use generated::{Receiver, Sending};

/// What the code that `#[actor]` generates, and the crate for jobs, call.
#[doc(hidden)]
pub mod generated {
    pub use bytes::Bytes;

    pub use super::courier::Receiver;
    pub use super::ledger::{Answer, Receipt};
    pub use super::markers::wake_senders;
    pub use super::reminders::{EndReminder, missed_occurrences, revoke_ticket};
    pub use super::reminding::{Codec, DueReminder, Progress, Reminding};
    pub use super::replied::{PlainReply, Replied};
    pub use super::serving::serve;
    pub use super::turn::{Sending, add_change, end_turn, load};
    pub use super::wire::{Occurrence, ReminderId};
}

/// A durable actor. `#[actor(name = "..", durable = true)]` implements this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a durable actor",
    note = "write `#[actor(name = \"..\", durable = true)]`"
)]
#[doc(alias("durable object", "persistence"))]
pub trait Durable: Addressable + Serialize + DeserializeOwned {
    /// What [`DurableCx::send`] returns. It has the actor's casts, and its calls that return nothing.
    type Sender<'a>;

    /// For how many seconds the actor remembers a request ID. The option `idempotency_secs` sets this.
    const IDEMPOTENCY_SECS: u64 = 600;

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

    #[doc(hidden)]
    fn encode_stored(message: &Self::Message, out: &mut Envelope) -> Result<(), WireError>;

    #[doc(hidden)]
    fn decode_stored(method: &str, arguments: &[u8]) -> Result<Self::Message, WireError>;

    #[doc(hidden)]
    fn decode_stored_reply(method: &str, reply: &[u8]) -> Result<BoxedReply, WireError>;

    /// Runs the handler of a message, and appends its reply. Returns whether that is an `Err`.
    #[doc(hidden)]
    fn apply(
        &mut self,
        message: Self::Message,
        cx: &mut Cx<Self>,
        out: &mut Envelope,
    ) -> Result<bool, WireError>;
}

/// A durable actor that may send to actors of type `B`: its own type, and those in its option `sends_to(..)`.
///
/// The list lets an instance deliver the stored messages of its predecessor. Keep a type in it until those are delivered.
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
    /// messages of this sender. If the sender's node is lost, another one continues the delivery within about 5 s of taking
    /// the key over, plus 1 s for every 5,000 senders of the kind. Undelivered messages stay in the sender's outbox, which calls can fill
    /// to 256 KiB, or several thousand small messages.
    ///
    /// This returns no error, because a handler that then returned early would commit half of its work. Instead, the handler is
    /// [rolled back](self#commits-and-rollbacks).
    ///
    /// A stored argument goes to the parameter with its name, or else to a new parameter at its position, so a parameter must not be
    /// renamed and moved at once. Its type can change as with `named_values`, and an added parameter must be an `Option`.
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
    /// Messages in the outbox are still delivered. An actor that has received a durable send or an idempotent call keeps a
    /// record with which it recognizes repeats, including the remembered replies. [`SavedStates`](crate::SavedStates) does not list it.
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
        self.lasting_name().map(|(_, key)| key.to_string()).unwrap_or_default()
    }

    fn clear_state(&self) {
        turn::in_handler(self).state.lock().book().staged.clears = true;
    }
}
