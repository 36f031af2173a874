//! A backup that another node fetches, such as an attached shell.
//!
//! The asker begins an *export*, and then asks for one chunk after another, so no call has to outlast the backup. A task
//! owns the snapshot of each export. It ends after the last chunk, when the asker disconnects, falls silent or begins
//! another export, and when the node shuts down. Nothing is sent twice: after a lost answer, the backup fails.
//!
//! The asker writes the file, because the node may have no writable volume, and a peer should not choose paths on it.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings_replication::Driver;
use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{CallError, NodeId, NodeInstance, Reply};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::writer::BackupWriter;
use super::{BackupSummary, blocking};
use crate::error::TableError;
use crate::proto::State;
use crate::replica::effects::Shared;
use crate::replica::reform::read;
use crate::service::Tables;

/// The message number of a [`Question`] and of its [`Answer`].
const BACKUP: u32 = 9;

/// Most exports of one node at a time; further ones are refused. Each keeps the rows that were replaced since it began.
const EXPORTS_MAX: usize = 4;

/// How long an export waits for the next question before it is dropped. 30 s: between two questions, the asker only writes
/// one chunk to its disk.
const EXPORT_IDLE_MAX: Duration = Duration::from_secs(30);

/// How long an export waits for a linearizable read. 4 s, so that the cause of a failure arrives within the 5 s of the call.
const FRESH_WAIT_MAX: Duration = Duration::from_secs(4);

/// Why the backup of another node was not written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct RemoteBackupError {
    /// The [`TableError::kind`] of the error on either node, or the kind of the failed call.
    pub kind: String,
    /// The text of that error.
    pub message: String,
}

/// Asks for the next chunk of an export, and begins the export if the chunk is the first.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Question {
    /// Random, and chosen by the asker.
    export: u64,
    is_first: bool,
}

/// The next chunk, which is empty after the last one.
type Answer = Result<Bytes, RemoteBackupError>;

/// The exports of a node, at most one for each asker.
#[derive(Debug, Default)]
struct Exports(Mutex<OrdMap<NodeInstance, Export>>);

#[derive(Debug)]
struct Export {
    id: u64,
    /// Passes questions to the task. It is closed once the task has ended.
    questions: mpsc::Sender<Reply<Bytes>>,
}

impl RemoteBackupError {
    fn new(kind: &str, message: String) -> Self {
        Self { kind: kind.to_owned(), message }
    }
}

impl From<TableError> for RemoteBackupError {
    fn from(error: TableError) -> Self {
        Self::new(error.kind(), error.to_string())
    }
}

impl Tables {
    /// Writes a [backup](Tables::backup) of another node's tables to a file on this node's machine.
    pub(crate) async fn backup_from(
        &self,
        node: &NodeId,
        path: &Path,
    ) -> Result<BackupSummary, RemoteBackupError> {
        let platform = self.node().platform();
        let (mut writer, _guard) = BackupWriter::create(platform, path).await?;
        let mut question = Question { export: platform.random(), is_first: true };
        loop {
            let chunk = self.ask_for_chunk(node, question).await?;
            if chunk.is_empty() {
                return Ok(blocking(platform, path, || writer.finish()).await?);
            }
            writer =
                blocking(platform, path, move || writer.append(&chunk).map(|()| writer)).await?;
            question.is_first = false;
        }
    }

    async fn ask_for_chunk(&self, node: &NodeId, question: Question) -> Answer {
        let failed = |kind, message| Err(RemoteBackupError::new(kind, message));
        match self.driver().ask(node, Batch::of(BACKUP, Need::Required, &question)).await {
            Ok(answer) => read(BACKUP, &answer).unwrap_or_else(|| {
                failed(
                    "NotSupported",
                    format!("{node} runs a release that has no online backups: upgrade that node"),
                )
            }),
            Err(CallError::NoProc) => failed("NoRows", format!("{node} does not run tables")),
            Err(error) => failed(
                error.kind(),
                format!(
                    "the backup was not written, because {node} did not send the next rows ({error}): try again"
                ),
            ),
        }
    }
}

/// Answers a question about a backup. Returns the reply if the question is about something else.
pub(crate) fn on_question(
    driver: &Arc<Driver<State, Shared>>,
    from: &NodeInstance,
    question: &[u8],
    reply: Reply<Bytes>,
) -> Option<Reply<Bytes>> {
    let Some(Question { export: id, is_first }) = read(BACKUP, question) else {
        return Some(reply);
    };
    let node = driver.node();
    let exports = node.extension(Exports::default);
    if is_first && let Some(questions) = exports.begin(from, id) {
        // A chunk is too large for the service thread.
        node.platform().spawn(Box::pin(drive_export(Tables::of(node), from.clone(), questions)));
    }
    let refused = match exports.find(from, id) {
        Some(questions) => questions.try_send(reply).err()?.into_inner(),
        None => reply,
    };
    let name = node.name();
    let error = if is_first {
        let why = format!("{name} is already sending {EXPORTS_MAX} backups: try again later");
        RemoteBackupError::new("Overloaded", why)
    } else {
        let why = format!(
            "the backup was not written, because {name} has dropped its snapshot after a pause or a lost connection: try again"
        );
        RemoteBackupError::new("Backup", why)
    };
    answer(refused, &Err(error));
    None
}

impl Exports {
    /// Adds an export in place of the asker's earlier one, and returns its questions. Returns `None` if there are too many.
    fn begin(&self, asker: &NodeInstance, id: u64) -> Option<mpsc::Receiver<Reply<Bytes>>> {
        let mut exports = self.0.lock();
        exports.retain(|other, export| other != asker && !export.questions.is_closed());
        (exports.len() < EXPORTS_MAX).then(|| {
            let (questions, receiver) = mpsc::channel(1);
            exports.insert(asker.clone(), Export { id, questions });
            receiver
        })
    }

    fn find(&self, asker: &NodeInstance, id: u64) -> Option<mpsc::Sender<Reply<Bytes>>> {
        self.0.lock().get(asker).filter(|it| it.id == id).map(|it| it.questions.clone())
    }
}

async fn drive_export(
    tables: Tables,
    asker: NodeInstance,
    mut questions: mpsc::Receiver<Reply<Bytes>>,
) {
    let view = timeout(FRESH_WAIT_MAX, tables.fresh_view()).await;
    let view = view.unwrap_or_else(|_| Err(tables.trouble()));
    let mut encoder = tables.encoder(view).map_err(RemoteBackupError::from);
    let node = tables.node();
    tracing::info!(node = %node.name(), peer = %asker.node, "a peer has asked for a backup of the tables");
    let is_gone = || {
        asker != *node.instance() && node.connected_instance(&asker.node).as_ref() != Some(&asker)
    };
    let mut gone = pin!(node.state_waiters().until(is_gone));
    loop {
        let question = tokio::select! {
            biased;
            question = timeout(EXPORT_IDLE_MAX, questions.recv()) => question,
            () = &mut gone => return,
        };
        let Ok(Some(reply)) = question else { return };
        let chunk = match &mut encoder {
            Ok(encoder) => Ok(Bytes::from(encoder.next().unwrap_or_default())),
            Err(error) => Err(error.clone()),
        };
        answer(reply, &chunk);
        if !chunk.is_ok_and(|chunk| !chunk.is_empty()) {
            return;
        }
    }
}

fn answer(reply: Reply<Bytes>, answer: &Answer) {
    reply.send(Batch::of(BACKUP, Need::Required, answer));
}

#[cfg(test)]
mod tests;
