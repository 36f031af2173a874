//! The tables of one node: their handle, and the two things that all else is made of, a write and a fresh read.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;

use starlings_replication::Driver;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Node, NodeId};
use tokio::sync::oneshot;
use tokio::task::coop::consume_budget;
use tokio::time::timeout;

use crate::database::Database;
use crate::error::{PendingWrite, TableError};
use crate::lock::Holder;
use crate::proto::wire::{Change, Group, Outcome};
use crate::proto::{
    Answer, Content, NoQuorumCause, Setup, Sizes, StandaloneWrite, State, View, WAIT_MAX,
};
use crate::replica::effects::{Reply, Shared, ViewListener, Writer};
use crate::replica::write_window::WriteKind;

/// The local name of the server, the same on all nodes.
pub(crate) const TABLES: &str = "starlings.tables";

/// How long a caller waits for the machine, which answers after 5 s unless its server is gone.
const PATIENCE: Duration = WAIT_MAX.saturating_add(Duration::from_secs(1));

/// The text of [`TableError::NoTables`] on a node that has no store at all.
const NO_STORE: &str = "call `tables` on its builder, as in `.tables(TablesConfig::alone().stored_in(file))`, or with `TablesConfig::voters` in a cluster; \
    durable actors, saved state and locks can also use a database, with `store`";

/// The same, on a node that has a database.
const ONLY_DATABASE: &str = "its database keeps only saved state and locks: call `tables` on its builder too, or `jobs_in` to keep jobs in the database";

/// This node's access to the strongly consistent store: tables, transactions, locks and strong names.
///
/// `node.tables()` returns this handle, which is cheap to clone. The node has shortcuts for the common operations, so
/// you need the handle mainly for [leases](Self::lease), and for operating the Raft group, as with
/// [`voters`](Self::voters) and [`ready`](Self::ready).
///
/// All tables are replicated by one Raft group, whose voters you list with `tables` on the node builder. A write needs
/// a quorum of the voters, so the minority side of a partition cannot write. On a node whose builder had no call of `tables`,
/// whatever needs the tables fails with [`NoTables`](TableError::NoTables).
///
/// # Examples
///
#[cfg_attr(not(doctest), doc = include_str!("examples/tables.md"))]
#[doc(alias("Raft", "consensus", "database", "Mnesia"))]
#[derive(Debug, Clone)]
pub struct Tables(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    driver: Arc<Driver<State, Shared>>,
    /// Whether the node has tables. Otherwise no server runs, and only the database can be used.
    is_configured: bool,
    is_standalone: bool,
    /// Set if saved state, locks and strong names are not kept in the tables.
    database: Option<Arc<Database>>,
}

/// For what the node holds while it runs, because the tables hold the node.
pub(crate) struct WeakTables(Weak<Inner>);

impl WeakTables {
    pub(crate) fn upgrade(&self) -> Option<Tables> {
        self.0.upgrade().map(Tables)
    }
}

/// The extension of a node that is not configured through its builder. It holds the remedy that [`TableError::NoTables`] names.
#[derive(Debug)]
pub struct NoTables(pub &'static str);

/// Where a node keeps its replica.
pub(crate) enum Storage {
    /// The node has no tables.
    Nowhere,
    Memory,
    /// `saved` is what the file contained at the start; `None` if the file is new.
    #[cfg(feature = "durable")]
    File {
        file: Arc<crate::file::File>,
        saved: Option<Box<crate::proto::Saved>>,
    },
}

/// The outcome of a write.
pub(crate) enum Written {
    /// With the number of [`Outcome::Committed`]. The holder has the rows that it owns.
    Committed(u64, Option<Holder>),
    Conflict,
}

impl Tables {
    /// The tables of a node. Without a configuration, every use of them fails.
    #[must_use]
    pub(crate) fn of(node: &Node) -> Self {
        let absent = || Self::new(node, Vec::new(), Storage::Nowhere, None);
        // A node that has shut down would keep them, and they the node.
        let kept =
            if node.is_leaving() { node.find_extension() } else { Some(node.extension(absent)) };
        kept.as_deref().cloned().unwrap_or_else(absent)
    }

    /// Whether a node has a vote in tables that it shares with others.
    #[must_use]
    pub(crate) fn is_voter(node: &Node) -> bool {
        let votes = |state: &State| {
            let status = state.status();
            !state.list().is_empty() && status.config.is_voter(status.id)
        };
        node.find_extension::<Self>().is_some_and(|tables| tables.driver().read(votes))
    }

    /// Whether a node keeps its locks in a database, and has no session there.
    #[must_use]
    pub(crate) fn lacks_database(node: &Node) -> bool {
        node.find_extension::<Database>().is_some_and(|database| !database.has_session())
    }

    /// Whether a node can get strong names, as far as it knows. During a start or an election it can, because a request waits for
    /// the leader.
    pub(crate) fn can_grant(node: &Node) -> bool {
        if node.find_extension::<Database>().is_some() {
            return !Self::lacks_database(node);
        }
        node.find_extension::<Self>()
            .is_none_or(|tables| !tables.driver().read(State::lacks_quorum))
    }

    pub(crate) fn new(
        node: &Node,
        list: Vec<NodeId>,
        storage: Storage,
        listener: Option<Arc<dyn ViewListener>>,
    ) -> Self {
        let is_configured = !matches!(storage, Storage::Nowhere);
        let (shared, file) = match storage {
            Storage::Nowhere | Storage::Memory => (Shared::default(), None),
            #[cfg(feature = "durable")]
            Storage::File { file, saved } => {
                (Shared { file: Some(file), ..Shared::default() }, Some(saved.map(|saved| *saved)))
            }
        };
        let me = node.instance().clone();
        let seed = node.platform().random();
        let is_only_voter = list == [node.name().clone()];
        let mut state =
            State::new(Duration::ZERO, Setup { me, list, file, seed, sizes: Sizes::default() });
        // A test may move a paused clock in one jump, which would end the lease before it could be renewed.
        if is_only_voter
            && node.platform().has_paused_clock()
            && node.platform().simulator().is_none()
        {
            state.trust_sole_voter();
        }
        let is_standalone = state.is_standalone();
        let driver = Driver::new(node, TABLES.to_owned(), 1, state, Shared { listener, ..shared });
        Self(Arc::new(Inner {
            driver,
            is_configured,
            is_standalone,
            database: node.find_extension(),
        }))
    }

    pub(crate) fn downgrade(&self) -> WeakTables {
        WeakTables(Arc::downgrade(&self.0))
    }

    pub(crate) fn driver(&self) -> &Arc<Driver<State, Shared>> {
        &self.0.driver
    }

    #[must_use]
    pub(crate) fn node(&self) -> &Node {
        self.driver().node()
    }

    pub(crate) fn database(&self) -> Option<&Arc<Database>> {
        self.0.database.as_ref()
    }

    /// Whether the node has tables.
    #[must_use]
    pub(crate) fn are_configured(&self) -> bool {
        self.0.is_configured
    }

    /// Why a save or a lock has not got through.
    pub(crate) fn store_trouble(&self) -> TableError {
        self.database().map_or_else(|| self.trouble(), |database| database.trouble())
    }

    pub(crate) fn shared(&self) -> &Shared {
        self.driver().effects()
    }

    /// Fails with `NoTables` unless the node has tables.
    pub(crate) fn check_configured(&self) -> Result<(), TableError> {
        if self.are_configured() {
            return Ok(());
        }
        // A node that has shut down has dropped the tables that it had.
        if self.node().is_leaving() {
            return Err(TableError::Closed);
        }

        let remedy = match self.node().find_extension::<NoTables>() {
            Some(refusal) => refusal.0,
            None if self.database().is_some() => ONLY_DATABASE,
            None => NO_STORE,
        };
        Err(TableError::NoTables(remedy.to_owned()))
    }

    pub(crate) fn check_open(&self) -> Result<(), TableError> {
        self.check_configured()?;
        self.driver().check_open().map_err(|_| TableError::Closed)
    }

    pub(crate) fn has_left(&self) -> bool {
        self.node().is_leaving() && self.driver().check_open().is_err()
    }

    /// Why nothing is agreed on.
    pub(crate) fn trouble(&self) -> TableError {
        #[cfg(feature = "durable")]
        if let Some(failure) = self.shared().file.as_ref().and_then(|file| file.failure()) {
            return failure;
        }
        if self.has_left() {
            return TableError::Closed;
        }
        self.driver().read(|state| {
            state.halt().map_or_else(|| TableError::NoQuorum(state.cause()), Into::into)
        })
    }

    fn full_disk_error(&self, node: &NodeId) -> TableError {
        #[cfg(feature = "durable")]
        if let Some(file) = self.shared().file.as_ref().filter(|_| node == self.node().name()) {
            return file.failure().unwrap_or_else(|| file.full_error());
        }
        TableError::NoQuorum(NoQuorumCause::DiskFull(node.clone()))
    }

    /// The rows of this copy.
    pub(crate) fn view(&self) -> Result<Arc<View>, TableError> {
        self.shared().view.load_full().ok_or_else(|| self.why_no_view())
    }

    /// The error of a local read while there are no rows.
    pub(crate) fn why_no_view(&self) -> TableError {
        if let Err(error) = self.check_configured() {
            return error;
        }

        let trouble = self.trouble();
        if matches!(trouble, TableError::NoQuorum(_)) && self.is_guest() {
            TableError::NoReplica
        } else {
            trouble
        }
    }

    /// Whether this node works without a replica.
    pub(crate) fn is_guest(&self) -> bool {
        self.shared().view.load().is_none() && self.driver().read(State::is_guest)
    }

    /// The same, once the copy has been up to date.
    pub(crate) async fn first_view(&self) -> Result<Arc<View>, TableError> {
        // A node on its own answers at once, and a loop of transactions must still let other tasks run. The yield comes
        // first, because a view that is held across it would be stale, and its transaction would conflict.
        consume_budget().await;
        match self.shared().view.load_full() {
            Some(view) => Ok(view),
            None if self.is_guest() => self.view(),
            None => self.fresh_view().await,
        }
    }

    /// Rows that have all writes that were acknowledged before this call, on whichever node.
    pub(crate) async fn fresh_view(&self) -> Result<Arc<View>, TableError> {
        self.catch_up().await?;
        self.view()
    }

    /// Waits until this node's later reads include all writes that were acknowledged before this call, on whichever node.
    pub(crate) async fn catch_up(&self) -> Result<(), TableError> {
        consume_budget().await;
        self.check_open()?;
        let (reader, is_fresh) = oneshot::channel();
        self.driver().apply(|state, now, outbox| {
            state.halt().map_or(Ok(()), Err)?;
            self.shared().readers.lock().push_back((state.read(now), reader));
            state.step(now, outbox);
            Ok::<_, TableError>(())
        })?;
        match timeout(PATIENCE, is_fresh).await {
            Ok(Ok(true)) => Ok(()),
            Ok(Ok(false) | Err(_)) | Err(_) => Err(self.trouble()),
        }
    }

    /// See [`State::is_standalone`].
    pub(crate) fn is_standalone(&self) -> bool {
        self.0.is_standalone
    }

    /// Applies a change at once. Returns `None` if it must go through [`Tables::write`] instead.
    pub(crate) fn write_standalone(&self, group: Group, change: Change<'_>) -> Option<Written> {
        let outcome = self.driver().frequent_command(|state| {
            let StandaloneWrite { outcome, view } = state.write_standalone(group, change)?;
            self.shared().publish(self.node(), view);
            Some(outcome)
        });
        Some(match outcome.ok()?? {
            Outcome::Committed(index) => Written::Committed(index, None),
            Outcome::Conflict | Outcome::Cancelled => Written::Conflict,
        })
    }

    /// Has the group apply a change that was computed from the rows of `group`. Waits for room first.
    pub(crate) async fn write(
        &self,
        group: Group,
        change: Bytes,
        content: Content,
        kind: WriteKind,
    ) -> Result<Written, TableError> {
        self.check_open()?;
        let permit = self.shared().write_window.reserve(change.len(), kind).await?;
        let (reply_to, mut reply) = oneshot::channel();
        let taken = self
            .driver()
            .command(|state, now, outbox| {
                state.halt().map_or(Ok(()), Err)?;
                if state.client_group() != Some(group) {
                    return Ok(None);
                }
                if let Some(node) = state.full_disk_for(&change, content) {
                    return Err(self.full_disk_error(node));
                }
                let is_owned = content == Content::OwnedRows;
                let number = match content {
                    Content::Command => state.command(now, change),
                    Content::Change | Content::OwnedRows => state.write(now, change, is_owned),
                };
                let number = number.ok_or(TableError::Overloaded)?;
                self.shared().writers.lock().insert(number, Writer { reply_to, permit });
                let holder = is_owned.then(|| Holder::new(self, number));
                state.step(now, outbox);
                Ok::<_, TableError>(Some(holder))
            })
            .map_err(|_| TableError::Closed)??;
        let Some(holder) = taken else { return self.catch_up().await.map(|()| Written::Conflict) };
        let answer = match reply.try_recv() {
            // A node that is the only voter, and has no file, has answered already.
            Ok(answer) => Ok(Ok(answer)),
            Err(_) => loop {
                let answer = timeout(PATIENCE, &mut reply).await;
                // The write may still be waiting behind others that get their outcomes.
                if answer.is_ok() || self.shared().write_window.since_outcome() >= PATIENCE {
                    break answer;
                }
            },
        };
        match answer {
            Ok(Ok(Reply::Now(Answer::Done(Outcome::Committed(index))))) => {
                Ok(Written::Committed(index, holder))
            }
            Ok(Ok(Reply::Now(Answer::Done(Outcome::Conflict | Outcome::Cancelled)))) => {
                Ok(Written::Conflict)
            }
            Ok(Ok(Reply::Now(Answer::NotSent))) => Err(self.trouble()),
            Ok(Ok(Reply::Now(Answer::Forgotten | Answer::Unknown)) | Err(_)) => {
                Err(TableError::Forgotten)
            }
            Ok(Ok(Reply::Later(later))) => Err(TableError::Unknown(PendingWrite::new(later))),
            Err(_) => Err(TableError::Unknown(PendingWrite::new(reply))),
        }
    }
}
