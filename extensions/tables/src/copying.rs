//! The move from the tables to a database: the copy, and the check that no node uses a database that lacks it.
//!
//! The database records the [`Stage`] of the move. A copy only adds states to a database that has no others, so it can be
//! repeated from the start. It writes nothing to the tables, so the program can continue on them after a rehearsal.
//!
//! A digest of the tables' states shows whether they have changed since the copy. Each node with a replica compares it
//! before it loads a state, and before a queue's first election. The price is that each start after a copy needs a
//! quorum of the tables, if the node still has them, and that dead jobs stay behind, since `Change` cannot add one.

use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch;
use starlings_runtime::Node;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::services::{NodeForServices, Problem};
use tokio::sync::OnceCell;
use tokio::time::timeout;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::database::{Database, Purpose, records};
use crate::durable::copying::{copy_format, copy_rows, has_work, messages_in};
use crate::error::TableError;
use crate::kept_keys::decode;
use crate::kept_keys::in_database::merge;
use crate::proto::keys::{Span, bytes_of, key_of};
use crate::proto::row::Row;
use crate::proto::tree::Item as _;
use crate::proto::{View, WAIT_MAX};
use crate::service::Tables;
use crate::store::{Answer, Loaded, StateKey, Store, StoredState};
use crate::table::catalog::{KEPT, STATES};
use crate::table::fetch::{Direction, Wanted};

const OUTDATED: &str = "the states in the tables have changed since they were copied: copy them again, into an empty database (for the runner, with STARLINGS_COPY_TO); if the database is the current one, start without these tables (for the runner, unset STARLINGS_TABLES and STARLINGS_VOTERS), or have a program without `store` remove their states";

/// How far the move to a database has come. It is stored, so variants may only be added at the end.
#[derive(Debug, Serialize, Deserialize)]
enum Stage {
    /// A copy of the states with this digest has begun.
    Copying(u64),
    /// That copy is complete.
    Copied(u64),
    /// A node has found that an earlier release has made the copy, or that none was needed.
    Moved,
}

/// The kinds for which [`Tables::check_moved`] has succeeded.
#[derive(Default)]
struct Accepted(Mutex<OrdMap<Arc<str>, Arc<OnceCell<()>>>>);

impl Tables {
    /// Like [`copy_states_only_to`](Self::copy_states_only_to), but refuses to leave jobs or reminders behind. To take those
    /// along, call `copy_all_to` of the trait `starlings_jobs::CopyJobs`.
    ///
    /// # Errors
    /// `WrongStore` if a job or a reminder is waiting or running, and the errors of `copy_states_only_to`.
    #[doc(alias("migrate", "export"))]
    pub async fn copy_states_to(&self, store: impl Store) -> Result<u64, TableError> {
        if let Some(queue) = queue_with_jobs(&*self.fresh_view().await?) {
            return Err(TableError::WrongStore(format!(
                "the queue {queue:?} has jobs or reminders in the tables, so nothing was copied: call `copy_all_to` of `starlings_jobs::CopyJobs`, or `copy_states_only_to` if they are to stay there"
            )));
        }
        self.copy_states_only_to(store).await
    }

    /// Copies the saved states of all keyed actors and singletons, the kept keys, and durable messages and idempotency keys into a
    /// database, and leaves jobs and reminders in the tables. Returns how many states it has copied.
    ///
    /// Call it on a node with a replica, while no node runs these actors. The tables keep their rows. If the copy fails or is
    /// killed, call it again; until it is complete, `saved` fails on nodes that use the database.
    ///
    /// # Errors
    /// `WrongStore` names a key if the database has a state that the tables do not have, as after a rehearsal. Nothing was
    /// copied then. It also fails with `WrongStore` if an actor has saved a state during the copy.
    /// After `NoQuorum`, `NoReplica`, `Database` or `Forgotten`, some of the states may have been copied.
    pub async fn copy_states_only_to(&self, store: impl Store) -> Result<u64, TableError> {
        self.copy_states_with(&store, async { Ok(0) }).await
    }

    /// Copies the states, and runs `rest` before the copy counts as complete. Returns the sum of their counts.
    ///
    /// # Errors
    /// Those of `copy_states_only_to` and of `rest`.
    pub(crate) async fn copy_states_with(
        &self,
        store: &dyn Store,
        rest: impl Future<Output = Result<u64, TableError>>,
    ) -> Result<u64, TableError> {
        let view = self.fresh_view().await?;
        let rows = |table| view.rows.within(table, Span::default()).map(|row| (key_in(&row), row));
        let [mut missing, kept] = [STATES, KEPT].map(|it| rows(it).collect::<OrdMap<_, _>>());
        if missing.is_empty()
            && kept.is_empty()
            && !has_work(&view)
            && queue_with_jobs(&view).is_none()
        {
            return rest.await;
        }
        let kinds: OrdSet<_> = missing.keys().map(|key| Arc::clone(&key.kind)).collect();
        for kind in kinds {
            let is_copied = |key: &str, state: &StoredState| {
                let key = StateKey { kind: Arc::clone(&kind), key: key.into() };
                missing.remove(&key).is_some_and(|row| state_of(&row) == *state)
            };
            if let Some(key) = records::scan(store, &kind, is_copied).await? {
                return Err(differs(&name_of(&key)));
            }
        }
        let (node, digest) = (self.node(), digest_of(&view));
        let stage = Stage::of(&store.load(&Stage::key()).await?)?;
        // After a complete copy, actors may have handled its messages.
        let is_unused = matches!(stage, None | Some(Stage::Copying(_)));
        let has_rows = is_unused && copy_format(&view, store).await?;
        match (stage, missing.keys().next().map(name_of)) {
            (None, _) => Stage::Copying(digest).record(store, node).await?,
            // An actor may have removed the missing state since.
            (Some(Stage::Copied(_) | Stage::Moved), Some(key)) => return Err(differs(&key)),
            (Some(Stage::Copying(earlier) | Stage::Copied(earlier)), _) if earlier != digest => {
                return Err(differs("the states of an earlier copy"));
            }
            (Some(Stage::Moved), None) if has_work(&view) => {
                return Err(differs("durable messages or idempotency keys"));
            }
            (Some(_), _) => {}
        }

        if has_rows {
            copy_rows(&view, store).await?;
        }
        let count = missing.len() as u64;
        let add = |row| move |old: Option<&_>| old.cloned().or_else(|| Some(state_of(&row)));
        records::run_all(missing, |(key, row)| records::update(store, node, key, add(row))).await?;
        records::run_all(kept, |(key, row)| merge(store, node, key, decode(row.value()))).await?;
        let count = count + rest.await?;
        if digest_of(&*self.fresh_view().await?) != digest {
            let why = "a state in the tables has changed during the copy: stop the actors, and copy into an empty database";
            return Err(TableError::WrongStore(why.to_owned()));
        }
        Stage::Copied(digest).record(store, node).await?;
        Ok(count)
    }

    /// Fails with `WrongStore` if this node's database lacks the saved states that its tables have of a kind.
    pub(crate) async fn check_moved(&self, kind: &Arc<str>) -> Result<(), TableError> {
        let Some(database) = self.database() else { return Ok(()) };
        let kinds = self.node().extension(Accepted::default);
        let accepted = Arc::clone(kinds.0.lock().entry(Arc::clone(kind)).or_default());
        if accepted.initialized() {
            return Ok(());
        }
        // Boxed, to keep the future of every takeover small.
        Box::pin(async {
            let key = Stage::key();
            let loaded = database.begin().load(&key).await?;
            let may_lack_copy = loaded.state.is_none() && self.are_configured();
            let accept = || async {
                if may_lack_copy && self.has_moved(database, kind).await? {
                    let record = || Stage::Moved.record(&*database.store, self.node());
                    database.begin().insist(Purpose::Write, record).await?;
                }
                self.check_stage(&loaded).await
            };
            // Callers queue here, so each needs a limit of its own.
            let outcome = timeout(2 * WAIT_MAX, accepted.get_or_try_init(accept)).await;
            if let Ok(Err(error @ TableError::WrongStore(_))) = &outcome {
                self.node().report_problem(Problem::error("WrongStore", kind, error));
            }
            outcome.map_err(|_| self.trouble())?.map(drop)
        })
        .await
    }

    /// Checks the copy for a queue, unless the store fails to answer: it may serve only locks, and the queue does not need it.
    ///
    /// # Errors
    /// `WrongStore` if a copy into this node's database is incomplete or outdated, and `NoQuorum`.
    pub(crate) async fn check_copy(&self) -> Result<(), TableError> {
        let Some(database) = self.database() else { return Ok(()) };
        self.check_stage(&database.store.load(&Stage::key()).await.unwrap_or_default()).await
    }

    async fn check_stage(&self, stage: &Loaded) -> Result<(), TableError> {
        let why = match Stage::of(stage)? {
            Some(Stage::Copying(_)) => "the copy from the tables is not complete: repeat the copy",
            Some(Stage::Copied(digest)) if self.are_configured() => match self.first_view().await {
                Err(TableError::NoReplica) => return Ok(()),
                // Tables without a file lose their states when all nodes stop.
                Ok(view) if [digest, 0].contains(&digest_of(&view)) => return Ok(()),
                view => view.map(|_| OUTDATED)?,
            },
            Some(Stage::Copied(_) | Stage::Moved) | None => return Ok(()),
        };
        Err(TableError::WrongStore(why.to_owned()))
    }

    /// Judges a database without a stage, as earlier releases leave it. The move is complete if the tables have no state, or
    /// the database has one of this kind or of one of theirs. Otherwise this fails if the tables have a state of this kind.
    async fn has_moved(&self, database: &Database, kind: &str) -> Result<bool, TableError> {
        let (mut uncopied, mut span) = (Vec::<StateKey>::new(), Span::default());
        loop {
            // The database is asked first, because the tables need a quorum.
            let range = records::page_of(uncopied.last().map_or(kind, |it| &it.kind), 1);
            if !database
                .begin()
                .insist(Purpose::Read, || database.store.states(&range))
                .await?
                .is_empty()
            {
                return Ok(true);
            }
            let mut wanted = Wanted::default();
            wanted.add_range(STATES, span.clone(), Direction::Ascending, 1);
            let view = self.source(&wanted).await?.view;
            let first = Direction::Ascending.read(&view.rows, STATES, &mut span.clone(), 1);
            let Some(key) = first.first().map(key_in) else { break };
            let Some(next) = Span::beginning_with(bytes_of(&*key.kind)).to else { break };
            span.from = next;
            uncopied.push(key);
        }
        let Some(key) = uncopied.iter().find(|it| &*it.kind == kind).map(name_of) else {
            return Ok(uncopied.is_empty());
        };
        Err(TableError::WrongStore(format!(
            "the tables have states such as {key}, but the database has none: on a node without `store`, copy them with `copy_states_to`, or remove them if they are obsolete; for the runner, set STARLINGS_STORE to the folder and STARLINGS_COPY_TO to the database"
        )))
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

    fn of(loaded: &Loaded) -> Result<Option<Self>, TableError> {
        let stage = loaded.state.as_ref().map(|it| batch::decode(&it.bytes)).transpose();
        stage.map_err(|why| TableError::BadValue(format!("cannot decode the move's stage: {why}")))
    }
}

/// A hash of all states and of the keys of all messages, or 0 if there is none. Unlike versions, it is the same after a restore. It is stored.
fn digest_of(view: &View) -> u64 {
    let rows = view.rows.within(STATES, Span::default());
    let messages = messages_in(view).fold(0, |digest, row| xxh3_64_with_seed(row.key(), digest));
    rows.fold(messages, |digest, row| {
        xxh3_64_with_seed(row.value(), xxh3_64_with_seed(row.key(), digest))
    })
}

/// The name of a queue that has a waiting or running job. `starlings-jobs` chooses the names of these tables.
fn queue_with_jobs(View { rows, .. }: &View) -> Option<String> {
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

fn differs(what: &str) -> TableError {
    TableError::WrongStore(format!(
        "the database and the tables differ in {what}: nothing was copied; unless the move is already complete, copy into an empty database"
    ))
}
