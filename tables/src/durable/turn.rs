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
use starlings_runtime::{CallError, Cx, ExitReason, Node, Ref, RefError, report_error};
use tokio::sync::oneshot;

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
    pub(super) clears: bool,
    has_output: bool,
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
/// passed nothing to the writer.
pub fn end_turn<A: Durable>(
    turn: HoldingEffects,
    actor: &mut A,
    cx: &Cx<A>,
    may_change: bool,
    receipt: Result<Receipt, CallError>,
) -> Result<(), CallError> {
    let mut effects = turn.finish();
    let instance = instance_of(cx);
    let (mut staged, mut unknown) = {
        let mut state = instance.state.lock();
        (std::mem::take(&mut state.book().staged), state.book().unknown.clone())
    };
    let has_unknown = unknown.is_some();
    staged.has_effects = !effects.actions.is_empty();
    let (clears, has_caller) = (staged.clears, !matches!(receipt, Ok(Receipt::None)));
    let is_declined = staged.is_declined;

    let outcome = receipt.and_then(|receipt| {
        if is_declined {
            return instance.commit_turn(None, Staged::default(), receipt);
        }
        effects.refusal.take().map_or(Ok(()), |why| Err(CallError::BadMessage(why)))?;
        let state = (may_change && !clears).then(|| instance.encode_fields(actor, &mut unknown));
        instance.commit_turn(state.transpose().map_err(call_error)?, staged, receipt)
    });

    let is_undone = is_declined || outcome.is_err();
    if has_unknown && !is_undone {
        instance.state.lock().book().unknown = if clears { None } else { unknown };
    }
    if clears || is_undone {
        let (bytes, form) = instance.state.lock().book().current().clone();
        match cx.node().read_kept(&bytes, form) {
            Ok(committed) => *actor = committed,
            Err(why) => cx.stop(ExitReason::error(why)),
        }
    }

    if let Err(error) = &outcome {
        instance.report_rollback(A::NAME, error, has_caller);
    }
    if is_undone {
        cx.undo_effects(effects);
    } else if !effects.actions.is_empty() {
        let release = |()| effects.actions.into_iter().for_each(|action| action());
        instance.hold(Box::new(move |stored| _ = stored.map(release)));
    }
    outcome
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
    pub(super) fn add_turn(
        &mut self,
        Update { encoded, clears, has_output, changes, changes_bytes }: Update,
    ) {
        let book = self.book();
        // Messages and jobs may depend on the first state, which `init` need not return again.
        let kept = || book.state.take().or_else(|| has_output.then(|| book.first.clone()));
        book.state = encoded.or_else(kept).filter(|_| !clears);

        self.add_changes(changes, changes_bytes);
        self.count_cast();
    }

    /// Asks for a commit, whose jobs and rows have this many further bytes.
    pub(super) fn add_changes(&mut self, changes: Vec<Change>, bytes: usize) {
        let unstored = if self.is_all_stored() { 0 } else { self.book().changes_bytes };
        self.book().changes_bytes = unstored + bytes;
        self.add_persisted(None, changes);
    }
}

impl Instance {
    /// `encoded` is the state, unless the handler cannot have changed it.
    pub(super) fn commit_turn(
        self: &Arc<Self>,
        encoded: Option<Encoded>,
        Staged { sends, mut changes, changes_bytes, clears, ending, has_effects, .. }: Staged,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let has_output = !sends.is_empty() || !changes.is_empty();
        let (encoded, is_cleared) = {
            let mut state = self.state.lock();
            let book = state.book();
            (encoded.filter(|it| it != book.current()), clears && book.state.is_some())
        };
        let has_receipt =
            !matches!(receipt, Receipt::None | Receipt::Reply) || (has_effects && ending.is_some());
        if encoded.is_none() && !is_cleared && !has_output && !has_receipt {
            return Ok(());
        }
        if changes_bytes > CHANGES_BYTES_MAX {
            return Err(CallError::TooLarge { bytes: changes_bytes, bytes_max: CHANGES_BYTES_MAX });
        }

        let is_from_outside =
            matches!(receipt, Receipt::Reply | Receipt::Answer(_)) && ending.is_none();
        changes.extend(ending);
        let update = Update { encoded, clears, has_output, changes, changes_bytes };
        let Some(in_rows) = self.in_rows() else {
            return self.commit_embedded(update, sends, receipt);
        };
        if is_from_outside {
            self.check_backlogs(&in_rows, &sends)?;
        }
        self.commit_rows(&in_rows, update, sends, receipt)
    }

    fn report_rollback(&self, actor: &str, error: &CallError, has_caller: bool) {
        let node = self.tables.node();
        let mut casts = Casts::default();
        self.state.lock().cast.take().into_iter().for_each(|method| casts.add(method, 1));
        let is_full = *error == CallError::Overloaded;
        let why =
            if is_full { "too many messages are waiting".to_owned() } else { error.to_string() };
        self.report_lost_casts(&casts, &why);
        let problem = Problem::error("RolledBack", actor, &why).of(&self.pid);
        report_error!(node, problem, is_logged: !(is_full && has_caller), "a handler of a durable actor was rolled back",
            target: LOG_TARGET, node = %node.name(), pid = %self.pid, kind = actor, error = %why);
    }
}

pub(super) fn instance_of<A: Durable>(cx: &Cx<A>) -> Arc<Instance> {
    cx.gate().unwrap_or_else(|| unreachable!("`load` has set the gate"))
}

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
    staged.changes.push(Change { apply: Box::new(change), caller: oneshot::channel().0 });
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
        let to = (**to).as_ref().address::<B>();
        let to = to.map(|(namespace, key)| Address { actor: B::NAME.to_owned(), namespace, key });
        Self { instance: in_handler(cx), to, receiver: PhantomData }
    }

    /// Adds a message to the turn.
    pub fn push(&self, message: &B::Message) {
        match (&self.to, encode_message::<B>(self.instance.tables.node(), message)) {
            (Ok(to), Ok(message)) => {
                self.instance.state.lock().book().staged.sends.push((to.clone(), message));
            }
            (Err(error), _) => refuse_commit(error),
            (_, Err(why)) => refuse_commit(&why),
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
    let checked =
        |bytes: Vec<u8>| node.decode_with(|| A::decode_stored(method, &bytes)).map(|_| bytes);
    let arguments = encode_with(|out| A::encode_stored(message, out)).and_then(checked);
    let arguments =
        arguments.map_err(|why| format!("the arguments of `{method}` cannot be stored: {why}"))?;
    Ok(Message { method: method.to_owned(), arguments: arguments.into() })
}
