//! The move from the tables to a database: the copy, and the check that no node uses a database that lacks it.
//!
//! The database records the [`Stage`] of the move. A copy only adds states to a database that has no others, so it can be
//! repeated from the start. It writes nothing to the tables, so the program can continue on them after a rehearsal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use starlings_replication::proto::batch;
use starlings_runtime::Node;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::records::{self, kept_kind};
use super::{Database, Purpose};
use crate::catalog::{KEPT, STATES};
use crate::error::TableError;
use crate::fetch::{Direction, Wanted};
use crate::proto::keys::{Span, bytes_of, key_of};
use crate::proto::row::Row;
use crate::proto::rows::Rows;
use crate::proto::tree::Item as _;
use crate::proto::{View, WAIT_MAX};
use crate::service::Tables;
use crate::store::{Answer, StateKey, Store, StoredState};

/// The kind of the records of hosts, which describe the store that they are in, and are not copied.
const HOSTS: &str = "starlings.hosts";

/// How far the move to a database has come. It is stored, so variants may only be added at the end.
#[derive(Debug, Serialize, Deserialize)]
enum Stage {
    /// A copy of these kinds has begun.
    Copying { kinds: BTreeSet<String> },
    /// The copy is complete, and the states of the tables had this digest.
    Copied { kinds: BTreeSet<String>, digest: u64 },
    /// A node has accepted the database, so the states in the tables are obsolete.
    InUse,
}

/// Set once [`Tables::check_moved`] has succeeded.
#[derive(Default)]
struct Accepted(OnceCell<()>);

impl Tables {
    /// Copies the saved states of all keyed actors and singletons, and the kept keys, from the tables into a database. Returns
    /// how many states it has copied.
    ///
    /// This is [`copy_states_only_to`](Self::copy_states_only_to) for tables that hold no jobs or reminders. To take those along,
    /// call `copy_all_to` of the trait `starlings_jobs::CopyJobs`.
    ///
    /// # Errors
    /// `WrongStore` if a job or a reminder is waiting or running, and the errors of `copy_states_only_to`.
    #[doc(alias("migrate", "export"))]
    pub async fn copy_states_to(&self, store: impl Store) -> Result<u64, TableError> {
        if let Some(queue) = queue_with_jobs(&self.fresh_view().await?.rows) {
            return Err(TableError::WrongStore(format!(
                "the queue {queue:?} has jobs or reminders in the tables, so nothing was copied: call `copy_all_to` of `starlings_jobs::CopyJobs`, or `copy_states_only_to` if they are to stay there"
            )));
        }
        self.copy_states_only_to(store).await
    }

    /// Copies the saved states of all keyed actors and singletons, and the kept keys, into a database, and leaves jobs and
    /// reminders in the tables. Returns how many states it has copied.
    ///
    /// Call it on a node with a replica, while no node runs these actors. The tables keep their rows. If the copy fails or is
    /// killed, call it again; until it is complete, `saved` fails on nodes that use the database.
    ///
    /// # Errors
    /// `WrongStore` names a key if the database has a state that the tables do not have, as after a rehearsal. Nothing was
    /// copied then. It also fails with `WrongStore` if an actor has saved a state during the copy.
    ///
    /// After `NoQuorum`, `NoReplica`, `Database` or `Forgotten`, some of the states may have been copied.
    pub async fn copy_states_only_to(&self, store: impl Store) -> Result<u64, TableError> {
        self.copy_states_with(&store, async { Ok(0) }).await
    }

    /// Copies the states, and runs `rest` before the copy counts as complete. Returns the sum of their counts.
    ///
    /// # Errors
    /// Those of `copy_states_only_to` and of `rest`.
    #[doc(hidden)]
    pub async fn copy_states_with(
        &self,
        store: &dyn Store,
        rest: impl Future<Output = Result<u64, TableError>>,
    ) -> Result<u64, TableError> {
        let view = self.fresh_view().await?;
        let mut missing = rows_to_copy(&view);
        if missing.is_empty() {
            return rest.await;
        }
        let stage =
            store.load(&Stage::key()).await?.state.as_ref().map(Stage::decode).transpose()?;
        let mut kinds: BTreeSet<_> = missing.keys().map(|key| key.kind.to_string()).collect();
        if let Some(Stage::Copying { kinds: earlier } | Stage::Copied { kinds: earlier, .. }) =
            &stage
        {
            kinds.extend(earlier.iter().cloned());
        }
        for kind in &kinds {
            remove_copied(store, kind, &mut missing).await?;
        }
        if matches!(stage, Some(Stage::InUse)) {
            // An actor may have removed the missing state since.
            return match missing.keys().next() {
                Some(key) => Err(differs(key)),
                None => rest.await,
            };
        }

        let node = self.node();
        Stage::Copying { kinds: kinds.clone() }.record(store, node).await?;
        let count = missing.keys().filter(|key| !key.kind.starts_with(&*kept_kind(""))).count();
        records::run_all(missing, |(key, row)| {
            records::update(store, node, key, move |old| {
                old.cloned().or_else(|| Some(state_of(&row)))
            })
        })
        .await?;
        let rest_count = rest.await?;
        let digest = digest_of(&view);
        if digest_of(&*self.fresh_view().await?) != digest {
            let why = "a state in the tables has changed during the copy: stop the actors, and copy into an empty database";
            return Err(TableError::WrongStore(why.to_owned()));
        }
        Stage::Copied { kinds, digest }.record(store, node).await?;
        Ok(count as u64 + rest_count)
    }

    /// Fails with `WrongStore` if this node's database lacks the saved states of its tables.
    pub(crate) async fn check_moved(&self) -> Result<(), TableError> {
        let Some(database) = self.database() else { return Ok(()) };
        let accepted = self.node().extension(Accepted::default);
        if accepted.0.initialized() {
            return Ok(());
        }
        // Boxed, to keep the future of every takeover small.
        Box::pin(async {
            let key = Stage::key();
            let loaded = database.insist(Purpose::Read, || database.store.load(&key)).await?;
            let stage = loaded.state.as_ref().map(Stage::decode).transpose()?;
            // Callers take turns here, so each needs a limit of its own.
            let accepting = accepted.0.get_or_try_init(|| self.accept(database, stage));
            timeout(2 * WAIT_MAX, accepting).await.map_err(|_| self.trouble())?.map(drop)
        })
        .await
    }

    async fn accept(&self, database: &Database, stage: Option<Stage>) -> Result<(), TableError> {
        let refusal = match stage {
            Some(Stage::InUse) => return Ok(()),
            None if !self.are_started() => return Ok(()),
            None => self.find_uncopied(database).await?.map(|key| {
                format!(
                    "the tables have states such as {}, but the database has none: copy them with `copy_states_to`, or remove them from the tables if they are obsolete",
                    name_of(&key)
                )
            }),
            Some(Stage::Copying { .. }) => {
                Some("the copy from the tables is not complete: repeat the copy".to_owned())
            }
            Some(Stage::Copied { .. }) if !self.are_started() => None,
            Some(Stage::Copied { digest, .. }) => match self.first_view().await {
                // The comparison is left to a node with a replica.
                Err(TableError::NoReplica) => return Ok(()),
                // Tables without a file lose their states when all nodes stop.
                view => (![digest, 0].contains(&digest_of(&*view?))).then(|| {
                    "the states in the tables have changed since they were copied: copy them again, into an empty database".to_owned()
                }),
            },
        };
        if let Some(why) = refusal {
            return Err(TableError::WrongStore(why));
        }
        database.insist(Purpose::Write, || Stage::InUse.record(&*database.store, self.node())).await
    }

    /// Returns a key of the tables, unless the database has a state of one of their kinds. Earlier releases have recorded no
    /// stage, and any single state may have been removed since their copy.
    async fn find_uncopied(&self, database: &Database) -> Result<Option<StateKey>, TableError> {
        let mut uncopied = None;
        let mut from = Some(Vec::new());
        while let Some(mut span) = from.map(|from| Span { from, to: None }) {
            let mut wanted = Wanted::default();
            wanted.add_range(STATES, span.clone(), Direction::Ascending, 1);
            let view = self.source(&wanted).await?.view;
            let first = Direction::Ascending.read(&view.rows, STATES, &mut span, 1);
            let Some(key) = first.first().map(key_in) else { break };
            from = Span::beginning_with(bytes_of(&*key.kind)).to;
            if &*key.kind != HOSTS {
                let range = records::page_of(&key.kind, 1);
                if !database
                    .insist(Purpose::Read, || database.store.states(&range))
                    .await?
                    .is_empty()
                {
                    return Ok(None);
                }
                uncopied = Some(key);
            }
        }
        Ok(uncopied)
    }
}

impl Stage {
    /// No keyed actor type has a slash in its name.
    fn key() -> StateKey {
        StateKey { kind: "starlings/move".into(), key: "stage".into() }
    }

    fn record<'a>(self, store: &'a dyn Store, node: &'a Node) -> Answer<'a, ()> {
        let state = StoredState { bytes: batch::encode(&self), form: 0 };
        records::update(store, node, Self::key(), move |_| Some(state.clone()))
    }

    fn decode(state: &StoredState) -> Result<Self, TableError> {
        let bad =
            |error| TableError::BadValue(format!("cannot decode the stage of the move: {error}"));
        Ok(postcard::take_from_bytes(&state.bytes).map_err(bad)?.0)
    }
}

/// The states and the kept keys, by their keys in a database.
fn rows_to_copy(view: &View) -> BTreeMap<StateKey, Row> {
    let rows = |table| view.rows.within(table, Span::default()).map(|row| (key_in(&row), row));
    let kept = rows(KEPT).filter(|(_, row)| crate::kept::decode(row.value()).is_kept);
    let kept = kept.map(|(key, row)| (StateKey { kind: kept_kind(&key.kind), ..key }, row));
    rows(STATES).filter(|(key, _)| &*key.kind != HOSTS).chain(kept).collect()
}

/// Removes the rows of a kind that the database has already. Fails if it has any other state of that kind.
async fn remove_copied(
    store: &dyn Store,
    kind: &str,
    missing: &mut BTreeMap<StateKey, Row>,
) -> Result<(), TableError> {
    let mut range = records::page_of(kind, records::PAGE_MAX);
    loop {
        let page = records::next_page(store, &mut range).await?;
        if page.is_empty() {
            return Ok(());
        }
        for (key, state) in page {
            let key = StateKey { kind: Arc::clone(&range.kind), key: key.into() };
            if missing.remove(&key).is_none_or(|row| state_of(&row) != state) {
                return Err(differs(&key));
            }
        }
    }
}

/// A hash of all states, or 0 if there is none. Unlike versions, it is the same after a restore. It is stored.
fn digest_of(view: &View) -> u64 {
    let rows = view.rows.within(STATES, Span::default()).filter(|row| &*key_in(row).kind != HOSTS);
    rows.fold(0, |digest, row| xxh3_64_with_seed(row.value(), xxh3_64_with_seed(row.key(), digest)))
}

/// The name of a queue that has a waiting or running job. `starlings-jobs` chooses the names of these tables.
fn queue_with_jobs(rows: &Rows) -> Option<String> {
    let queues = rows.within("starlings.queues", Span::default());
    queues.map(|row| String::from_utf8_lossy(row.key()).into_owned()).find(|queue| {
        let tables = ["waiting", "running"].map(|it| format!("starlings.queue\t{queue}\t{it}"));
        tables.iter().any(|table| rows.within(table, Span::default()).next().is_some())
    })
}

fn key_in(row: &Row) -> StateKey {
    let (kind, key) = key_of::<(String, String)>(row.key()).unwrap_or_default();
    StateKey { kind: kind.into(), key: key.into() }
}

fn state_of(row: &Row) -> StoredState {
    StoredState { bytes: row.value().to_vec(), form: row.form() }
}

fn name_of(StateKey { kind, key }: &StateKey) -> String {
    if kind.is_empty() { format!("the singleton {key:?}") } else { format!("{key:?} of {kind:?}") }
}

fn differs(key: &StateKey) -> TableError {
    let key = name_of(key);
    TableError::WrongStore(format!(
        "the database and the tables differ in {key}: nothing was copied; unless the move is already complete, copy into an empty database"
    ))
}
