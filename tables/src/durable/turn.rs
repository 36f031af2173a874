//! The turns of a durable actor. A turn is one run of a handler, which is committed or rolled back as a whole.
//!
//! Nobody receives the `Err` of a cast, so a commit would consume a durable send whose sender has already been debited.
//! It rolls the handler back instead, and the message stays stored; a receiver that declines a message must
//! return `Ok` and send an answer. `cx.send` and `cx.enqueue` return no error, because `self.balance -= n; send()?` in
//! a call would commit the debit alone. If they fail, they roll the handler back too.

use std::marker::PhantomData;
use std::sync::Arc;

use starlings_runtime::service::{Gate as _, HoldingEffects, Problem};
use starlings_runtime::service::{encode_with, holds_effects, refuse_commit};
use starlings_runtime::{CallError, Cx, ExitReason, Node, Ref, RefError, Target, report_error};

use super::Durable;
use super::in_memory::{CHANGES_BYTES_MAX, Receipt, Staged};
use super::ledger::Address;
use super::wire::Message;
use crate::error::TableError;
use crate::state::commit::{Casts, Change};
use crate::state::instance::{Instance, State};
use crate::transaction::{Encoded, Tx};

const LOG_TARGET: &str = "starlings_tables::saved::durable::turn";

/// What a turn commits, besides its messages and its receipt.
pub(super) struct Update {
    /// The state, if it has changed.
    pub(super) encoded: Option<Encoded>,
    /// Whether the handler has called `clear_state`.
    pub(super) clears: bool,
    /// Whether the handler has sent a message or changed a job.
    has_output: bool,
    /// The changes of jobs and reminders.
    changes: Vec<Change>,
    pub(super) changes_bytes: usize,
}

/// Makes the running turn roll back, although its reply is sent and remembered.
pub fn decline_if<A: Durable>(cx: &Cx<A>, is_err: bool) {
    if is_err {
        instance_of(cx).state.lock().book().staged.is_declined = true;
    }
}

/// Commits a turn, or rolls it back. `receipt` is an error if the handler has failed. A handler that panics and does not get here has
/// passed nothing to the writer. `may_change` is false if the handler cannot have changed the state, which then is not encoded.
pub fn end_turn<A: Durable>(
    turn: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    receipt: Result<Receipt, CallError>,
) -> Result<(), CallError> {
    let mut effects = turn.finish();
    let instance = instance_of(cx);
    let mut staged = std::mem::take(&mut instance.state.lock().book().staged);
    staged.has_effects = !effects.actions.is_empty();
    let Staged { clears, is_declined, .. } = staged;
    let has_caller = !matches!(receipt, Ok(Receipt::None));

    let outcome = match receipt {
        Err(error) => Err(error),
        // The `Err` is the reply, so a retry with the same request ID must get it too.
        Ok(receipt) if is_declined => instance.commit_turn(None, Staged::default(), receipt),
        Ok(receipt) => match effects.refusal.take() {
            Some(why) => Err(CallError::BadMessage(why)),
            None => commit_actor(&instance, actor, may_change, staged, receipt),
        },
    };

    let is_rolled_back = is_declined || outcome.is_err();
    if clears || is_rolled_back {
        restore_committed_state(&instance, actor, cx);
    }
    if let Err(error) = &outcome {
        instance.report_rollback(A::NAME, error, has_caller);
    }

    if is_rolled_back {
        cx.undo_effects(effects);
    } else if !effects.actions.is_empty() {
        // Like replies, tasks and published events wait in the output gate until the commit is stored.
        instance.hold(Box::new(move |stored| {
            if stored.is_ok() {
                for action in effects.actions {
                    action();
                }
            }
        }));
    }
    outcome
}

/// Encodes the actor, and commits it with what its handler has staged.
fn commit_actor<A: Durable>(
    instance: &Arc<Instance>,
    actor: &A,
    may_change: bool,
    staged: Staged,
    receipt: Receipt,
) -> Result<(), CallError> {
    // Encoding drops the unknown fields whose struct is gone. It works on a copy, because a rollback must keep them.
    let mut unknown_fields = instance.state.lock().book().unknown.clone();
    let had_unknown_fields = unknown_fields.is_some();

    let mut encoded = None;
    if staged.clears {
        unknown_fields = None;
    } else if may_change {
        encoded = Some(instance.encode_fields(actor, &mut unknown_fields).map_err(call_error)?);
    }
    instance.commit_turn(encoded, staged, receipt)?;

    if had_unknown_fields {
        instance.state.lock().book().unknown = unknown_fields;
    }
    Ok(())
}

/// Replaces the actor by the state of its latest commit. After `clear_state`, that is its first state.
fn restore_committed_state<A: Durable>(instance: &Instance, actor: &mut A, cx: &Cx<A>) {
    let (bytes, form) = instance.state.lock().book().current().clone();
    match cx.node().read_kept(&bytes, form) {
        Ok(committed) => *actor = committed,
        Err(why) => cx.stop(ExitReason::error(why)),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "all others are reasons to exit")]
pub(super) fn call_error(error: TableError) -> CallError {
    match error {
        TableError::TooLarge { size, size_max, .. } => {
            CallError::TooLarge { bytes: size, bytes_max: size_max }
        }
        TableError::BadValue(why) => CallError::BadMessage(why),
        error => CallError::Down(ExitReason::error(error)),
    }
}

impl State {
    /// Adds a turn to the writer's open commit.
    pub(super) fn add_turn(&mut self, update: Update) {
        let book = self.book();
        if update.clears {
            book.state = None;
        } else if let Some(encoded) = update.encoded {
            book.state = Some(encoded);
        } else if book.state.is_none() && update.has_output {
            // Messages and jobs may depend on the first state, which `init` need not return again.
            book.state = Some(book.first.clone());
        }

        self.add_changes(update.changes, update.changes_bytes);
        self.count_cast();
    }

    /// Asks for a commit, whose jobs and rows have this many further bytes.
    pub(super) fn add_changes(&mut self, changes: Vec<Change>, bytes: usize) {
        if self.is_all_stored() {
            self.book().changes_bytes = 0;
        }
        self.book().changes_bytes += bytes;
        self.add_persisted(None, changes);
    }
}

impl Instance {
    /// Passes a turn to the writer, unless it has nothing to store. `encoded` is the state, unless the handler cannot have changed it.
    pub(super) fn commit_turn(
        self: &Arc<Self>,
        mut encoded: Option<Encoded>,
        staged: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let Staged { sends, mut changes, changes_bytes, clears, ending, has_effects, .. } = staged;

        let mut state = self.state.lock();
        let book = state.book();
        if encoded.as_ref() == Some(book.current()) {
            encoded = None;
        }
        let changes_state = encoded.is_some() || (clears && book.state.is_some());
        drop(state);

        let has_output = !sends.is_empty() || !changes.is_empty();
        let has_receipt = !matches!(receipt, Receipt::None | Receipt::Reply);
        let must_end_reminder = has_effects && ending.is_some();
        if !changes_state && !has_output && !has_receipt && !must_end_reminder {
            return Ok(());
        }
        if changes_bytes > CHANGES_BYTES_MAX {
            return Err(CallError::TooLarge { bytes: changes_bytes, bytes_max: CHANGES_BYTES_MAX });
        }

        let is_call = matches!(receipt, Receipt::Reply | Receipt::Answer(_));
        let is_reminder = ending.is_some();
        changes.extend(ending);
        let update = Update { encoded, clears, has_output, changes, changes_bytes };
        let Some(in_rows) = self.in_rows() else {
            return self.commit_embedded(update, sends, receipt);
        };

        // Only calls from outside are refused. If stored messages waited for room, two full inboxes could block each other.
        if is_call && !is_reminder {
            self.check_backlogs(&in_rows, &sends)?;
        }
        self.commit_rows(&in_rows, update, sends, receipt)
    }

    fn report_rollback(&self, actor: &str, error: &CallError, has_caller: bool) {
        let is_full = *error == CallError::Overloaded;
        let why =
            if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };

        let mut casts = Casts::default();
        if let Some(method) = self.state.lock().cast.take() {
            casts.add(method, 1);
        }
        self.report_lost_casts(&casts, &why);

        // A caller that gets `Overloaded` is under backpressure, which is counted but not logged.
        let node = self.tables.node();
        let problem = Problem::error("RolledBack", actor, &why).of(&self.pid);
        report_error!(node, problem, is_logged: !(is_full && has_caller), "a handler of a durable actor was rolled back",
            target: LOG_TARGET, node = %node.name(), pid = %self.pid, kind = actor, error = %why);
    }
}

pub(super) fn instance_of<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    cx.gate().unwrap_or_else(|| unreachable!("`load` has set the gate"))
}

/// Like [`instance_of`], but panics outside a handler.
pub(super) fn in_handler<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    assert!(
        holds_effects(),
        "`init` must not send, enqueue or clear the state: do that in a handler"
    );
    instance_of(cx)
}

/// Adds a change of about `bytes` bytes to the turn. It may run several times.
///
/// It is tried at once, because a refusal by the store would fail the commits of other handlers too.
pub fn add_change<A: Durable>(
    cx: &Cx<A>,
    bytes: usize,
    change: impl Fn(&mut Tx<'_>) -> Result<(), TableError> + Send + Sync + 'static,
) {
    let instance = in_handler(cx);
    if let Err(error) = instance.tables.rehearse(&change) {
        return refuse_commit(&error);
    }

    let mut state = instance.state.lock();
    let staged = &mut state.book().staged;
    staged.changes.push(Change::without_caller(Box::new(change)));
    staged.changes_bytes += bytes;
}

/// The receiver of a durable send. It borrows the context, so that it cannot outlive the handler.
#[expect(missing_debug_implementations, reason = "only generated code holds it")]
pub struct Sending<'a, B> {
    instance: Arc<Instance>,
    to: Result<Address, RefError>,
    receiver: PhantomData<&'a B>,
}

impl<'a, B: Durable> Sending<'a, B> {
    pub(super) fn new<A: Durable>(cx: &'a Cx<A>, to: &Ref<B>) -> Self {
        let target: &Target = (**to).as_ref();
        let to = target.address::<B>().map(|(namespace, key)| Address {
            actor: B::NAME.to_owned(),
            namespace,
            key,
        });
        Self { instance: in_handler(cx), to, receiver: PhantomData }
    }

    /// Adds a message to the turn.
    pub fn push(&self, message: &B::Message) {
        let to = match &self.to {
            Ok(to) => to.clone(),
            Err(error) => return refuse_commit(error),
        };

        match encode_message::<B>(self.instance.tables.node(), message) {
            Ok(message) => self.instance.state.lock().book().staged.sends.push((to, message)),
            Err(why) => refuse_commit(&why),
        }
    }
}

pub(super) fn method_name<A: Durable>(message: &A::Message) -> &'static str {
    A::METHOD_NAMES.get(A::method_index(message)).copied().unwrap_or_default()
}

/// Encodes a message, and checks that it can be decoded.
pub(super) fn encode_message<A: Durable>(
    node: &Node,
    message: &A::Message,
) -> Result<Message, String> {
    let method = method_name::<A>(message);
    let cannot_store = |why: String| format!("the arguments of `{method}` cannot be stored: {why}");

    let arguments = encode_with(|out| A::encode_stored(message, out)).map_err(cannot_store)?;
    node.decode_with(|| A::decode_stored(method, &arguments)).map_err(cannot_store)?;
    Ok(Message { method: method.to_owned(), arguments: arguments.into() })
}
