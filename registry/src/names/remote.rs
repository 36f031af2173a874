//! Requests about names to other nodes. They are needed because only an actor's own node changes that actor's names.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::ask;
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, CallError, NodeInstance, Reply};

use super::claim::Terms;
use super::conflict::Policy;
use super::{Names, NamesError};
use crate::key::{Key, Metadata};
use crate::proto::names::NameError;

/// The message number of both the request and the response.
const QUESTION: u32 = 1;

/// A request to an actor's node. New variants go last.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Question {
    /// Register a name for an actor on the receiving node.
    Register(Registration),
    /// Free a name whose owner runs on the receiving node.
    Unregister { name: Key },
    /// Replace the metadata of a name whose owner runs on the receiving node.
    SetMetadata { name: Key, metadata: Metadata },
    /// Like `Register`, for a claim which says that the newest wins.
    RegisterNewest(Registration),
}

/// A claim for an actor on the receiving node. Its fields are sent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Registration {
    pub(super) name: Key,
    pub(super) serial: u64,
    pub(super) metadata: Metadata,
    pub(super) notifies: bool,
    pub(super) takes_over: bool,
}

/// The response to a request. New variants go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Answer {
    Done,
    /// The actor has exited.
    NoProc,
    NotRegistered,
    Taken(NodeInstance, u64),
    /// The name has moved to another node.
    OwnedElsewhere(NodeInstance, u64),
    /// Any other error, as text.
    Failed(String),
}

impl Names {
    /// Sends a request to an actor's node.
    pub(super) async fn ask(&self, of: &AnyPid, question: &Question) -> Result<(), NamesError> {
        let node = self.0.node();
        let service = starlings_replication::Service::name(&***self.0);
        let question = Batch::of(QUESTION, Need::Required, question);
        let answer: Bytes = ask(node, of.node(), service, question).await?;
        let messages = batch::read(&answer).unwrap_or_default();
        let answer = messages.first().and_then(|message| message.read::<Answer>());
        let bind = |instance, serial| node.bind(&AnyPid::unbound(instance, serial));
        match answer.map(|(answer, _)| answer) {
            Some(Answer::Done) => Ok(()),
            Some(Answer::NoProc) => Err(NamesError::NoProc),
            Some(Answer::NotRegistered) => Err(NameError::NotRegistered.into()),
            Some(Answer::Taken(instance, serial)) => {
                Err(NameError::Taken { owner: bind(instance, serial) }.into())
            }
            Some(Answer::OwnedElsewhere(instance, serial)) => {
                Err(NameError::OwnedElsewhere { owner: bind(instance, serial) }.into())
            }
            Some(Answer::Failed(why)) => Err(CallError::BadMessage(why).into()),
            None => {
                let why =
                    "the other node's release does not support this request: upgrade that node";
                Err(CallError::BadMessage(why.to_owned()).into())
            }
        }
    }
}

/// Answers another node's request. The response to an unknown request is empty.
pub(super) fn answer(names: Names, question: &[u8], reply: Reply<Bytes>) {
    let messages = batch::read(question).unwrap_or_default();
    let question = messages.first().filter(|message| message.number == QUESTION);
    let Some((question, _)) = question.and_then(|message| message.read::<Question>()) else {
        return reply.send(Bytes::new());
    };

    let done = match question {
        Question::Register(registration) => return register(names, registration, false, reply),
        Question::RegisterNewest(registration) => {
            return register(names, registration, true, reply);
        }
        Question::Unregister { name } => {
            names.0.apply(|state, now, outbox| state.unregister(now, &name, outbox))
        }
        Question::SetMetadata { name, metadata } => {
            names.0.apply(|state, now, outbox| state.set_metadata(now, &name, metadata, outbox))
        }
    };
    reply.send(encode_answer(done.map_err(NamesError::from)));
}

fn encode_answer(done: Result<(), NamesError>) -> Bytes {
    let pid_parts = |pid: &AnyPid| (pid.instance().clone(), pid.serial());
    let answer = match done {
        Ok(()) => Answer::Done,
        Err(NamesError::NoProc) => Answer::NoProc,
        Err(NamesError::Refused(NameError::NotRegistered)) => Answer::NotRegistered,
        Err(NamesError::Refused(NameError::Taken { owner })) => {
            let (instance, serial) = pid_parts(&owner);
            Answer::Taken(instance, serial)
        }
        Err(NamesError::Refused(NameError::OwnedElsewhere { owner })) => {
            let (instance, serial) = pid_parts(&owner);
            Answer::OwnedElsewhere(instance, serial)
        }
        Err(error) => Answer::Failed(error.to_string()),
    };
    Batch::of(QUESTION, Need::Required, &answer)
}

/// Runs a claim in a task, because it may wait for other nodes. The peer's limit on open calls bounds these tasks.
fn register(names: Names, registration: Registration, newest_wins: bool, reply: Reply<Bytes>) {
    let Registration { name, serial, metadata, notifies, takes_over } = registration;
    let node = names.0.node().clone();
    let pid = node.pid_on(node.instance(), serial);
    let policy = if notifies { Policy::Notify } else { Policy::Exit };
    let terms = Terms { metadata, policy, takes_over, newest_wins };

    node.run(async move {
        let done = names.register_local(&name, &pid, terms).await;
        reply.send(encode_answer(done.map(drop)));
    });
}
