//! Durable sends: stages a turn's messages, converts them and its receipt into rows, and wakes the receivers after the commit.

use std::marker::PhantomData;
use std::sync::Arc;

use starlings_runtime::generated::Target;
use starlings_runtime::internal::durable::{
    Gate as _, NodeForDurable, refuse_commit, without_node_refs,
};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Problem, encode_with};
use starlings_runtime::{CallError, Cx, Node, Ref, RefError};

use super::Durable;
use super::in_memory::{CHANGES_BYTES_MAX, Receipt, RowStorage};
use super::ledger::{Address, Answer};
use super::staging::instance_for_staging;
use super::stored::{
    Channel, MARKS, MESSAGES, MessageRow, RequestRow, actor_text, change_bytes, put, take,
};
use super::submit::Update;
use super::submit::call_error;
use super::waking::Recipient;
use super::wire::Message;
use crate::proto::keys::bytes_of;
use crate::state::in_tables::row_key;
use crate::state::instance::Instance;
use crate::store::RowChange;
use crate::transaction::{KEY_BYTES_MAX, TRANSACTION_BYTES_MAX, VALUE_BYTES_MAX};

/// Most bytes of the state, rows and jobs of one handler. The rest of a transaction is for the earlier handlers of its write, and
/// for the keys of the record and the end of a reminder.
const TURN_BYTES_MAX: usize = TRANSACTION_BYTES_MAX - 2 * CHANGES_BYTES_MAX;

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
        Self { instance: instance_for_staging(cx), to, receiver: PhantomData }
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

    let arguments = without_node_refs(|| encode_with(|out| A::encode_stored(message, out)))
        .map_err(cannot_store)?;
    node.decode_with(|| A::decode_stored(method, &arguments)).map_err(cannot_store)?;
    Ok(Message { method: method.to_owned(), arguments: arguments.into() })
}

impl Instance {
    /// Fails if the inbox of one of the receivers is at its limit.
    pub(super) fn check_backlogs(
        &self,
        row_storage: &RowStorage,
        sends: &[(Address, Message)],
    ) -> Result<(), CallError> {
        let mut receivers = sends.iter().map(|(to, _)| to.state_key());
        let Some(full) = receivers.find(|receiver| row_storage.backlogs.is_full(receiver)) else {
            return Ok(());
        };

        let why = format!(
            "{} has a backlog of 64 MiB: let it handle its messages, or discard those that fail",
            actor_text(&full)
        );
        let problem = Problem::error("BacklogFull", row_storage.receiver.name, &why).of(&self.pid);
        self.tables
            .node()
            .report_problem(problem.described("a call that sends to a full inbox was refused"));
        Err(CallError::Overloaded)
    }

    /// Adds a turn to the open commit, with a row for each message and for the receipt. After an error, nothing is added.
    pub(super) fn commit_rows(
        self: &Arc<Self>,
        row_storage: &Arc<RowStorage>,
        mut update: Update,
        sends: Vec<(Address, Message)>,
        receipt: Receipt,
    ) -> Result<(), CallError> {
        let arguments_bytes: usize = sends.iter().map(|(_, message)| message.arguments.len()).sum();
        let mut rows = Vec::new();
        let mut sent_bytes = OrdMap::<Address, usize>::new();
        for (to, message) in sends {
            let change = self.append_to_inbox(&to, message)?;
            *sent_bytes.entry(to).or_default() += change_bytes(&change);
            rows.push(change);
        }

        // The receipt is in the same write as the state, so the message that was handled takes effect once.
        let mut request = None;
        match receipt {
            Receipt::Cast | Receipt::Call => {}
            Receipt::Mark(line, number) => rows.push(put(MARKS, bytes_of(&line), &number)),
            Receipt::Row(key) => rows.push(take(MESSAGES, key)),
            Receipt::IdempotentCall(Answer { request_id, digest, reply, .. }) => {
                check_size(reply.len(), VALUE_BYTES_MAX)?;
                let row = RequestRow { digest, reply };
                let expires_at = row_storage.clock.deadline(&self.tables, row_storage.retention);
                rows.extend(row.insert(&self.key, &request_id, expires_at));
                request = Some((request_id, row));
            }
        }

        // The sizes are checked here, because a refusal by the store would fail the other turns of the write too.
        update.changes_bytes += rows.iter().map(change_bytes).sum::<usize>();
        let state_bytes = match &update.encoded {
            Some((bytes, _)) => bytes.len(),
            None => self.state.lock().book().state_bytes(),
        };
        check_size(state_bytes + arguments_bytes, TURN_BYTES_MAX)?;
        check_size_with_keys(state_bytes + update.changes_bytes)?;

        let added = self.add_to_commit(|state| {
            state.add_turn(update);
            state.add_rows(rows);
            if let Some((request_id, row)) = request {
                // Until this commit is stored, a retry can find the request ID only in memory.
                let commit = state.output.persisted();
                state.book().requests.on_added(commit, request_id, row);
            }
            Ok(())
        });
        added.map_err(call_error)?;

        if !sent_bytes.is_empty() {
            self.wake_after_commit(Arc::clone(row_storage), sent_bytes);
        }
        Ok(())
    }

    fn append_to_inbox(&self, to: &Address, message: Message) -> Result<RowChange, CallError> {
        let receiver = to.state_key();
        check_size(row_key(&receiver.kind, &receiver.key).len(), KEY_BYTES_MAX)?;
        check_size(message.arguments.len(), VALUE_BYTES_MAX)?;

        let row = MessageRow {
            actor: to.actor.clone(),
            message,
            sent_at: self.wall_clock_ms(),
            origin: None,
            ..MessageRow::default()
        };
        Ok(row.append_to(Channel::new(&self.key, &receiver)))
    }

    fn wake_after_commit(
        self: &Arc<Self>,
        row_storage: Arc<RowStorage>,
        sent_bytes: OrdMap<Address, usize>,
    ) {
        // The instance owns the closure, so a strong reference would be a cycle.
        let instance = Arc::downgrade(self);
        self.hold(Box::new(move |stored| {
            if stored.is_ok()
                && let Some(instance) = instance.upgrade()
            {
                instance.on_sent(&row_storage, sent_bytes);
            }
        }));
    }

    /// Tells each receiver to read its inbox. If a wake-up is lost, a [sweep](super::sweep) finds the messages.
    fn on_sent(&self, row_storage: &RowStorage, sent_bytes: OrdMap<Address, usize>) {
        let receivers = self.state.lock().book().receivers;
        for (to, bytes) in sent_bytes {
            let key = to.state_key();
            if let Some(receiver) = receivers.iter().find(|receiver| receiver.name == to.actor) {
                let to = Recipient::located(self.tables.node(), *receiver, to);
                let channel = Channel::new(&self.key, &key);
                self.tables.change_queue(|queue, _| queue.on_announced(&to, channel));
            }
            row_storage.backlogs.on_sent(&self.tables, key, bytes);
        }
    }
}

fn check_size_with_keys(bytes: usize) -> Result<(), CallError> {
    if bytes <= TURN_BYTES_MAX {
        return Ok(());
    }
    Err(CallError::BadMessage(format!(
        "the handler commits {bytes} bytes, but the limit for one handler is 3 MiB, and each send includes the keys of both actors: spread the sends over several handlers"
    )))
}

const fn check_size(bytes: usize, bytes_max: usize) -> Result<(), CallError> {
    if bytes > bytes_max { Err(CallError::TooLarge { bytes, bytes_max }) } else { Ok(()) }
}
