//! `reform`, called on the node itself or asked for by another node, such as an attached shell.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::Driver;
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_runtime::internal::services::outlasts;
use starlings_runtime::{CallError, NodeId, NodeInstance, Reply};
use tokio::time::{Instant, sleep};

use crate::error::TableError;
use crate::proto::{HEARTBEAT, ReformError, SILENCE_MAX, State};
use crate::replica::effects::Shared;
use crate::service::Tables;

/// The message number of a request to reform, and of its answer.
const REFORM: u32 = 5;

/// How long `reform` waits for a group without a quorum to count as lost. 15 s: a leader needs up to 6 s to step down, and
/// the group must then be leaderless for 5 s.
const REFORM_WAIT_MAX: Duration = Duration::from_secs(15);
const _: () =
    assert!(outlasts(REFORM_WAIT_MAX, SILENCE_MAX.saturating_mul(2).saturating_add(HEARTBEAT)));

/// The time between two attempts.
pub(crate) const RETRY: Duration = Duration::from_millis(20);

/// Why another node has not reformed or created its store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct RemoteReformError {
    /// The [`TableError::kind`] of the error there, or the kind of the failed call.
    pub kind: String,
    /// The text of that error.
    pub message: String,
}

/// The outcome of one attempt.
#[derive(Debug, Serialize, Deserialize)]
enum Attempt<E> {
    Reformed,
    /// A later attempt may succeed.
    TooEarly(E),
    Failed(E),
}

impl Tables {
    /// Makes a new Raft group of this node's rows, after a majority of the voters is gone for good. This node is then the only
    /// voter, until all nodes of the list are back or you call [`set_voters`](Self::set_voters). The other connected survivors follow it, and keep their own rows until
    /// they have received the new ones.
    ///
    /// Writes that only the lost voters had are lost. If those voters still run behind a partition, the result is a split
    /// brain until the partition heals, and their later writes are lost too. So call this by hand only.
    ///
    /// A group counts as lost when no quorum is connected and it has had no leader for 5 s; this call waits for those
    /// seconds. It also counts as lost when a connected quorum has elected no leader for 15 s. The only member of a group may
    /// always reform it. Locks are lost, and later fencing tokens have a new epoch. New row versions continue from the clock's
    /// microseconds, so none equals the version of a lost write.
    ///
    /// A write whose outcome was unknown, or that the other voters refused, may turn out committed. Of several directly
    /// connected survivors, only one succeeds. If this node disappears before the others have its rows, reform another
    /// survivor. Any other node of the old group halts with [`Superseded`](crate::HaltReason::Superseded) when it connects to
    /// the new group. It keeps its old rows, and joins the new group once it restarts without them. If none of the connected
    /// survivors is a voter, no node halts, because the old quorum may be healthy: both groups report the error `TablesSplit`.
    ///
    /// To rename all nodes without a backup, stop the writers, wait until `voters` on the leader shows no lag, and stop the
    /// nodes. Start one under its new name with its file and no list of voters, reform it, and stop it. Then move the other
    /// files away, and start all nodes with the new list.
    ///
    /// # Errors
    /// `Reform` if the group is not lost, or another node has more of its log or is reforming it: nothing has changed.
    /// `Storage` or `NoQuorum` if a connected survivor does not answer, or the new group could not be saved within 5 s.
    #[doc(alias = "force-new-cluster")]
    pub async fn reform(&self) -> Result<(), TableError> {
        self.check_open()?;
        retry(|| self.try_reform()).await
    }

    /// Has another node [reform](Tables::reform) its tables.
    pub(crate) async fn reform_on(&self, node: &NodeId) -> Result<(), RemoteReformError> {
        retry(|| self.ask_to_reform(node)).await
    }

    async fn try_reform(&self) -> Attempt<TableError> {
        let attempt = self.driver().command(|state, now, outbox| {
            if state.is_saving() {
                return Attempt::TooEarly(None);
            }
            match state.reform_by_agreement(now, outbox) {
                Ok(true) => Attempt::Reformed,
                Ok(false) => Attempt::TooEarly(None),
                Err(error @ ReformError::NotLost) if state.seems_lost() => {
                    Attempt::TooEarly(Some(error))
                }
                Err(error) => Attempt::Failed(Some(error)),
            }
        });
        let Ok(attempt) = attempt else { return Attempt::Failed(TableError::Closed) };
        if matches!(attempt, Attempt::Reformed) {
            tracing::warn!(node = %self.node().name(), "the tables are reformed: this node is the only voter of a new Raft group");
            return self.fresh_view().await.map_or_else(Attempt::Failed, |_| Attempt::Reformed);
        }
        attempt.map(|refusal| refusal.map_or_else(|| self.trouble(), TableError::Reform))
    }

    async fn ask_to_reform(&self, node: &NodeId) -> Attempt<RemoteReformError> {
        let failed = |kind: &str, message| {
            Attempt::Failed(RemoteReformError { kind: kind.to_owned(), message })
        };
        match self.driver().ask(node, Batch::of(REFORM, Need::Required, &())).await {
            Ok(answer) => read(REFORM, &answer).unwrap_or_else(|| {
                failed("NotSupported", format!("{node} runs a release that does not accept `reform` from another node: call `reform` in that node's own program"))
            }),
            Err(CallError::NoProc) => failed("NoRows", format!("{node} does not run tables")),
            Err(error) => failed(error.kind(), format!("it is not known whether `reform` took effect on {node} ({error}): check `voters`")),
        }
    }
}

impl<E> Attempt<E> {
    fn map<F>(self, convert: impl FnOnce(E) -> F) -> Attempt<F> {
        match self {
            Self::Reformed => Attempt::Reformed,
            Self::TooEarly(error) => Attempt::TooEarly(convert(error)),
            Self::Failed(error) => Attempt::Failed(convert(error)),
        }
    }
}

async fn retry<E, F: Future<Output = Attempt<E>>>(attempt: impl Fn() -> F) -> Result<(), E> {
    let deadline = Instant::now() + REFORM_WAIT_MAX;
    loop {
        match attempt().await {
            Attempt::Reformed => return Ok(()),
            Attempt::TooEarly(_) if Instant::now() < deadline => sleep(RETRY).await,
            Attempt::TooEarly(error) | Attempt::Failed(error) => return Err(error),
        }
    }
}

pub(crate) fn read<T: serde::de::DeserializeOwned>(number: u32, bytes: &[u8]) -> Option<T> {
    let messages = batch::read(bytes).ok()?;
    let (body, _) = messages.iter().find(|message| message.number == number)?.read()?;
    Some(body)
}

/// Answers another node's request with one attempt. That node repeats the request, so no call has to outlast the wait.
pub(crate) fn on_question(
    driver: &Arc<Driver<State, Shared>>,
    from: &NodeInstance,
    question: &[u8],
    reply: Reply<Bytes>,
) {
    if read::<()>(REFORM, question).is_none() {
        return reply.send(Bytes::new());
    }
    let tables = Tables::of(driver.node());
    let peer = from.node.clone();
    driver.spawn(async move {
        let attempt = tables.try_reform().await;
        if matches!(attempt, Attempt::Reformed) {
            tracing::warn!(node = %tables.node().name(), %peer, "the tables were reformed at the request of a peer");
        }
        let attempt = attempt.map(|error| RemoteReformError { kind: error.kind().to_owned(), message: error.to_string() });
        reply.send(Batch::of(REFORM, Need::Required, &attempt));
    });
}
