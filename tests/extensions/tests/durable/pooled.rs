//! A program's own store, with a pool of two connections. It never loads keys that begin with `hung`.

use starlings::store::{
    self, Acquired, Answer, Claim, ClaimId, HeldKey, Loaded, LockSpace, Renewal, Renewed,
    RowChange, RowPage, RowRange, RowTable, RowsSize, StateKey, StateRange, StateWrite,
    StoredState,
};
use starlings_testing::SimulatedDatabase;
use tokio::sync::Semaphore;

use super::*;

#[derive(Debug)]
pub(super) struct Pooled {
    pub(super) database: SimulatedDatabase,
    pub(super) connections: Semaphore,
    pub(super) messages_read: Arc<AtomicU64>,
    /// How many more changes reach the database. Later ones hang.
    pub(super) changes_left: Arc<AtomicU64>,
    /// Whether listing the kinds is refused, as by a Redis whose ACL lacks `SCAN`.
    pub(super) forbids_kinds: bool,
}

impl Pooled {
    pub(super) fn new(world: &World) -> Self {
        Self {
            database: world.database(),
            connections: Semaphore::new(2),
            messages_read: Arc::default(),
            changes_left: Arc::new(AtomicU64::new(u64::MAX)),
            forbids_kinds: false,
        }
    }

    fn counted<'a, T: 'a>(&self, change: Answer<'a, T>) -> Answer<'a, T> {
        match self.changes_left.try_update(SeqCst, SeqCst, |left| left.checked_sub(1)) {
            Ok(_) => change,
            Err(_) => Box::pin(std::future::pending()),
        }
    }

    fn pooled<'a, T: 'a>(
        &'a self,
        request: impl Future<Output = Result<T, store::DatabaseError>> + Send + 'a,
    ) -> Answer<'a, T> {
        Box::pin(async move {
            let _connection = self.connections.acquire().await;
            request.await
        })
    }
}

impl store::Store for Pooled {
    fn name(&self) -> String {
        self.database.name()
    }

    fn load<'a>(&'a self, key: &'a StateKey) -> Answer<'a, Loaded> {
        if key.key.starts_with("hung") {
            return Box::pin(std::future::pending());
        }
        self.pooled(async { self.database.load(key).await })
    }

    fn take_over<'a>(
        &'a self,
        key: &'a StateKey,
        before: Option<u64>,
        after: u64,
    ) -> Answer<'a, Loaded> {
        self.counted(self.pooled(async move { self.database.take_over(key, before, after).await }))
    }

    fn write<'a>(&'a self, write: &'a StateWrite) -> Answer<'a, Option<u64>> {
        self.counted(self.pooled(async { self.database.write(write).await }))
    }

    fn rows<'a>(
        &'a self,
        table: RowTable,
        ranges: &'a [RowRange],
        count: usize,
    ) -> Answer<'a, RowPage> {
        self.pooled(async move {
            let page = self.database.rows(table, ranges, count).await?;
            if table == RowTable(1) {
                self.messages_read.fetch_add(page.rows.len() as u64, SeqCst);
            }
            Ok(page)
        })
    }

    fn owners<'a>(&'a self, keys: &'a [StateKey]) -> Answer<'a, Vec<Option<u64>>> {
        self.database.owners(keys)
    }

    fn states<'a>(&'a self, range: &'a StateRange) -> Answer<'a, Vec<(String, StoredState)>> {
        self.database.states(range)
    }

    fn rows_size<'a>(&'a self, table: RowTable, range: &'a RowRange) -> Answer<'a, RowsSize> {
        self.database.rows_size(table, range)
    }

    fn change_rows<'a>(&'a self, changes: &'a [RowChange]) -> Answer<'a, ()> {
        self.counted(self.database.change_rows(changes))
    }

    fn renew<'a>(&'a self, renewal: &'a Renewal) -> Answer<'a, Renewed> {
        self.database.renew(renewal)
    }

    fn end_session(&self, session: u64) -> Answer<'_, ()> {
        self.database.end_session(session)
    }

    fn acquire<'a>(&'a self, claim: &'a Claim) -> Answer<'a, Acquired> {
        self.database.acquire(claim)
    }

    fn release(&self, claim: ClaimId) -> Answer<'_, ()> {
        self.database.release(claim)
    }

    fn holder<'a>(&'a self, space: LockSpace, key: &'a str) -> Answer<'a, Option<HeldKey>> {
        self.database.holder(space, key)
    }

    fn held_keys(&self, count: usize) -> Answer<'_, Vec<HeldKey>> {
        self.database.held_keys(count)
    }

    fn durable_format(&self) -> Answer<'_, DurableFormat> {
        self.database.durable_format()
    }

    fn raise_durable_format(&self, format: DurableFormat) -> Answer<'_, ()> {
        self.counted(self.database.raise_durable_format(format))
    }

    fn kinds(&self) -> Answer<'_, Vec<String>> {
        if self.forbids_kinds {
            let refusal = store::DatabaseError::Misconfigured("the ACL lacks `SCAN`".into());
            return Box::pin(std::future::ready(Err(refusal)));
        }
        self.database.kinds()
    }
}
