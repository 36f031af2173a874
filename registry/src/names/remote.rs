//! What a node asks another one to do with names: only the node of an actor changes the names of that actor.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::ask;
use starlings_replication::proto::batch::{self, Batch, Need};
use starlings_runtime::{AnyPid, CallError, NodeInstance};

use super::conflict::Policy;
use super::{Names, NamesError};
use crate::key::{Key, Metadata};
use crate::proto::names::NameError;

/// The number of a question, and of its answer.
const QUESTION: u32 = 1;

/// A question to the node of an actor. New variants go last.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Question {
    /// Give a name to an actor of yours.
    Register { name: Key, serial: u64, metadata: Metadata, notifies: bool, takes_over: bool },
    /// Take a name from an actor of yours.
    Unregister { name: Key },
    /// Replace the metadata of a name of yours.
    SetMetadata { name: Key, metadata: Metadata },
}

/// What came of it. New variants go last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Answer {
    Done,
    /// The actor has ended.
    NoProc,
    NotRegistered,
    Taken(NodeInstance, u64),
    /// Another node owns the name by now.
    OwnedElsewhere(NodeInstance, u64),
    /// Any other error, in words.
    Failed(String),
}

impl Names {
    /// Asks the node of an actor.
    pub(super) async fn ask(&self, of: &AnyPid, question: &Question) -> Result<(), NamesError> {
        let (node, service) = (self.0.node(), starlings_replication::Service::name(&*self.0));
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

/// Answers a question of another node; with no bytes, if it is not known.
pub(super) fn answer(names: &Names, question: &[u8]) -> Vec<u8> {
    let messages = batch::read(question).unwrap_or_default();
    let question = messages.first().filter(|message| message.number == QUESTION);
    let Some((question, _)) = question.and_then(|message| message.read::<Question>()) else {
        return Vec::new();
    };
    let done = match question {
        Question::Register { name, serial, metadata, notifies, takes_over } => {
            let pid =
                names.0.node().bind(&AnyPid::unbound(names.0.node().instance().clone(), serial));
            let policy = if notifies { Policy::Notify } else { Policy::Exit };
            names.put(&name, &pid, metadata, policy, takes_over)
        }
        Question::Unregister { name } => {
            let done = names.0.apply(|state, now, outbox| state.unregister(now, &name, outbox));
            done.map_err(NamesError::from)
        }
        Question::SetMetadata { name, metadata } => {
            let set = names
                .0
                .apply(|state, now, outbox| state.set_metadata(now, &name, metadata, outbox));
            set.map_err(NamesError::from)
        }
    };
    let place = |pid: &AnyPid| (pid.instance().clone(), pid.serial());
    let answer = match done {
        Ok(()) => Answer::Done,
        Err(NamesError::NoProc) => Answer::NoProc,
        Err(NamesError::Refused(NameError::NotRegistered)) => Answer::NotRegistered,
        Err(NamesError::Refused(NameError::Taken { owner })) => {
            let (instance, serial) = place(&owner);
            Answer::Taken(instance, serial)
        }
        Err(NamesError::Refused(NameError::OwnedElsewhere { owner })) => {
            let (instance, serial) = place(&owner);
            Answer::OwnedElsewhere(instance, serial)
        }
        Err(error) => Answer::Failed(error.to_string()),
    };
    Batch::of(QUESTION, Need::Required, &answer).to_vec()
}
