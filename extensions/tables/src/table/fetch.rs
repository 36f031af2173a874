//! Reads on a guest, which is a node without a replica: it fetches the rows that it needs from the leader.
//!
//! All rows of one fetch come from one snapshot, which includes every write that the guest knows to be committed. A
//! transaction runs on such an excerpt as it would on a replica, and the group validates its reads in the same way. The leader keeps
//! the snapshot for a short time, so that a transaction whose next key depends on a row can fetch more from the same one.
//!
//! Fetching from any member would spread the load, but each fetch would wait for that member to catch up.

mod excerpt;
mod serving;

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_runtime::NodeId;
use starlings_runtime::internal::services::{NodeForServices, RECHECK_INTERVAL};
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep, sleep_until};

use crate::error::{TableError, counted};
use crate::proto::wire::Group;
use crate::proto::{GuestStatus, State, View, WAIT_MAX};
use crate::service::Tables;
pub(crate) use excerpt::{Coverage, Direction, Wanted};
pub(crate) use serving::{Serving, on_question};

/// The message number of a guest's question, and of its answer.
pub(crate) const FETCH: u32 = 8;

/// Most bytes of rows in one excerpt: twice the largest transaction.
const FETCH_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Serialize, Deserialize)]
struct Question {
    group: Group,
    /// The snapshot must include the Raft log entry at this index.
    index_min: u64,
    subject: Subject,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum Subject {
    Rows(Wanted),
    /// Rows of the snapshot at exactly `index_min`.
    MoreRows(Wanted),
    /// A long poll, which is answered when this version of a lock's or name's row is gone, or after a timeout.
    Removal {
        table: String,
        key: Vec<u8>,
        version: u64,
    },
}

#[derive(Debug, Serialize, Deserialize)]
enum Answer {
    Rows(Fetched),
    /// The node no longer has the snapshot.
    Expired,
    /// The wait for a removal is over.
    Waited,
    /// The rows have at least this many bytes.
    TooLarge(usize),
    /// The node cannot serve this snapshot now, or has too many long polls.
    Unavailable,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Fetched {
    index: u64,
    /// The number of the program's tables.
    tables: usize,
    /// The row of each wanted key, in order.
    keys: Vec<Option<Bytes>>,
    /// The rows of each wanted range, in order.
    ranges: Vec<Vec<Bytes>>,
}

/// The rows that a read runs on.
pub(crate) struct Source {
    pub(crate) view: Arc<View>,
    /// Which keys an excerpt covers; `None` for a snapshot of the replica, which covers all.
    pub(crate) coverage: Option<Coverage>,
}

impl Tables {
    /// Returns the replica's rows, or on a guest an excerpt with the wanted ones.
    pub(crate) async fn source(&self, wanted: &Wanted) -> Result<Source, TableError> {
        loop {
            match self.first_view().await {
                Err(TableError::NoReplica) => {
                    // Boxed, to keep the future of every transaction small.
                    if let Some(excerpt) = Box::pin(self.fetch(wanted)).await? {
                        return Ok(excerpt);
                    }
                }
                view => return Ok(Source { view: view?, coverage: None }),
            }
        }
    }

    /// Returns rows that cover one key. They include this node's own writes, but may lack the latest ones of other nodes.
    pub(crate) async fn view_of_key(
        &self,
        table: &str,
        key: &[u8],
    ) -> Result<Arc<View>, TableError> {
        consume_budget().await;
        if let Some(view) = self.shared().view.load_full() {
            return Ok(view);
        }
        let mut wanted = Wanted::default();
        wanted.add_key(table, key);
        Ok(self.source(&wanted).await?.view)
    }

    /// Waits on a guest until this version of the row is gone, or a timeout has passed. The caller must read the row again.
    pub(crate) async fn wait_for_removal(&self, table: &str, key: &[u8], version: u64) {
        let subject = Subject::Removal { table: table.to_owned(), key: key.to_vec(), version };
        // The caller reads the row again, and meets the same error there.
        let _ = self.ask_leader(&subject, None).await;
    }

    /// Returns `None` if this node is no longer a guest.
    async fn fetch(&self, wanted: &Wanted) -> Result<Option<Source>, TableError> {
        if wanted.is_empty() {
            let status = self.driver().read(State::guest_status);
            return Ok(status.map(|guest| Source::empty_excerpt(guest.group, guest.index)));
        }
        let Some((group, answer)) = self.ask_leader(&Subject::Rows(wanted.clone()), None).await?
        else {
            return Ok(None);
        };
        let Some(fetched) = answer.into_rows()? else { return Ok(None) };
        Source::empty_excerpt(group, fetched.index).with(wanted, &fetched).map(Some)
    }

    /// Adds rows of the same snapshot to an excerpt that has some. Returns `None` if that snapshot is no longer available.
    pub(crate) async fn fetch_more(
        &self,
        excerpt: Source,
        wanted: &Wanted,
    ) -> Result<Option<Source>, TableError> {
        let subject = Subject::MoreRows(wanted.clone());
        let answer = self.ask_leader(&subject, Some(excerpt.view.index)).await?;
        let Some((_, answer)) = answer.filter(|(group, _)| *group == excerpt.view.group) else {
            return Ok(None);
        };
        answer.into_rows()?.map(|fetched| excerpt.with(wanted, &fetched)).transpose()
    }

    /// Asks whichever node leads, for up to 5 s. Returns `None` if this node is no longer a guest.
    async fn ask_leader(
        &self,
        subject: &Subject,
        index: Option<u64>,
    ) -> Result<Option<(Group, Answer)>, TableError> {
        let deadline = Instant::now() + WAIT_MAX;
        let status = || self.driver().read(State::guest_status);
        while let Some(GuestStatus { group, index: latest, leader }) = status() {
            let question =
                Question { group, index_min: index.unwrap_or(latest), subject: subject.clone() };
            let has_other_leader = || status().is_none_or(|guest| guest.leader != leader);
            tokio::select! {
                biased;
                () = sleep_until(deadline) => return Err(self.trouble()),
                answer = self.keep_asking(leader.as_ref(), &question) => return Ok(Some((group, answer))),
                () = self.node().state_waiters().until(has_other_leader) => {}
            }
        }
        Ok(None)
    }

    /// Retries until the leader answers. Stays pending if `leader` is `None`.
    async fn keep_asking(&self, leader: Option<&NodeId>, question: &Question) -> Answer {
        let Some(leader) = leader else { return std::future::pending().await };
        loop {
            let bytes =
                self.driver().ask(leader, Batch::of(FETCH, Need::Required, question)).await.ok();
            match bytes.and_then(|bytes| batch::read(&bytes).ok()?.first()?.read().map(|it| it.0)) {
                None | Some(Answer::Unavailable) => sleep(RECHECK_INTERVAL).await,
                Some(answer) => return answer,
            }
        }
    }
}

impl Answer {
    fn into_rows(self) -> Result<Option<Fetched>, TableError> {
        match self {
            Self::Rows(fetched) => Ok(Some(fetched)),
            Self::TooLarge(size) => {
                TableError::check_size(counted::FETCHED_BYTES, size, FETCH_BYTES_MAX).map(|()| None)
            }
            Self::Expired | Self::Waited | Self::Unavailable => Ok(None),
        }
    }
}
