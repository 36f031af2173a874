//! A simulated database: the requests on their way to its [`Server`], and their faults.
//!
//! A request is queued with its time of arrival, and is applied before any request that arrives later. So it takes effect
//! even if its caller has given up or crashed, and the database needs no task.

mod rows;
mod server;

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt as _;
use starlings::NodeId;
use starlings::store::{
    Acquired, Answer, Claim, ClaimId, DatabaseError, DurableFormat, HeldKey, Loaded, LockSpace,
    Renewal, Renewed, RowChange, RowPage, RowRange, RowTable, RowsSize, StateKey, StateRange,
    StateWrite, Store, StoredState,
};
use starlings::tables::TableError;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::random::{Random, whole_millis};
use server::Server;

/// How long a request, and then its answer, is on its way.
const LATENCY: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_millis(1);

/// How long a caller waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The delay of a request that is late. Most of the range is beyond [`TIMEOUT`].
const LATE: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(15);

/// A connection to a simulated database for saved state, locks and strong names. Pass it to `store` on the node builder.
///
/// [`World::database`](crate::World::database) returns one. A clone is a further connection to the same database, and each
/// node needs its own. A request takes 1 to 3 ms, and no acknowledged write is ever lost. The database does not store jobs.
#[doc(alias("Postgres", "Redis", "store"))]
pub struct SimulatedDatabase {
    databases: Databases,
    index: usize,
    /// The node that renews its session through this connection. The test's own connections have none, and no faults.
    node: OnceLock<NodeId>,
}

/// What happens to a node's requests after [`World::break_database`](crate::World::break_database).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DatabaseFault {
    /// Each request fails at once, and changes nothing.
    Unreachable,
    /// Each request is applied, but its caller gets no answer, and gives up after 4 s.
    LostAnswers,
    /// Every second request, on average, arrives up to 15 s late. Its caller gives up after 4 s, and later requests overtake it.
    LateRequests,
}

/// All databases of a world.
#[derive(Clone)]
pub(crate) struct Databases(Arc<Mutex<State>>);

struct State {
    random: Random,
    servers: Vec<Server>,
    faults: OrdMap<NodeId, DatabaseFault>,
    /// By the time of arrival, and then in the order of sending.
    in_flight: OrdMap<(Instant, u64), Request>,
    request_count: u64,
}

struct Request {
    server: usize,
    apply: Box<dyn FnOnce(&mut Server) + Send>,
}

impl Databases {
    /// Begins with one database, whose index is 0.
    pub(crate) fn new(random: Random) -> Self {
        Self(Arc::new(Mutex::new(State {
            random,
            servers: vec![Server::new(0)],
            faults: OrdMap::new(),
            in_flight: OrdMap::new(),
            request_count: 0,
        })))
    }

    /// Returns the index of a new database.
    pub(crate) fn add(&self) -> usize {
        let servers = &mut self.0.lock().servers;
        servers.push(Server::new(servers.len()));
        servers.len() - 1
    }

    pub(crate) fn connect(&self, index: usize) -> SimulatedDatabase {
        SimulatedDatabase { databases: self.clone(), index, node: OnceLock::new() }
    }

    pub(crate) fn set_fault(&self, node: NodeId, fault: DatabaseFault) {
        self.0.lock().faults.insert(node, fault);
    }

    pub(crate) fn heal(&self) {
        self.0.lock().faults.clear();
    }

    pub(crate) fn restart(&self) {
        let mut state = self.0.lock();
        state.deliver();
        state.in_flight.clear();
        state.servers.iter_mut().for_each(Server::restart);
    }
}

impl State {
    /// Returns how long the request is on its way, and whether its caller gets the answer.
    fn send(
        &mut self,
        from: Option<&NodeId>,
        request: Request,
    ) -> Result<(Duration, bool), DatabaseError> {
        let fault = from.and_then(|node| self.faults.get(node)).copied();
        if fault == Some(DatabaseFault::Unreachable) {
            return Err(DatabaseError::Unavailable("the simulated database is unreachable".into()));
        }
        let is_late = fault == Some(DatabaseFault::LateRequests) && self.random.random();
        let delay = whole_millis(&mut self.random, if is_late { &LATE } else { &LATENCY });
        self.request_count += 1;
        self.in_flight.insert((Instant::now() + delay, self.request_count), request);
        Ok((delay, delay < TIMEOUT && fault != Some(DatabaseFault::LostAnswers)))
    }

    /// Applies the requests that have arrived.
    fn deliver(&mut self) {
        while let Some(next) =
            self.in_flight.first_entry().filter(|it| it.key().0 <= Instant::now())
        {
            let ((arrived_at, _), request) = next.remove_entry();
            if let Some(server) = self.servers.get_mut(request.server) {
                server.advance_to(arrived_at);
                (request.apply)(server);
            }
        }
    }
}

impl SimulatedDatabase {
    fn request<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Server) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Answer<'_, T> {
        Box::pin(async move {
            // By the end of this pause, a node that is starting has named itself in its first renewal.
            sleep(Duration::from_millis(1)).await;
            let (reply, mut answer) = oneshot::channel();
            let apply = Box::new(move |server: &mut Server| drop(reply.send(operation(server))));
            let state = &self.databases.0;
            let request = Request { server: self.index, apply };
            let (delay, is_answered) = state.lock().send(self.node.get(), request)?;
            sleep(if is_answered { delay } else { TIMEOUT }).await;
            state.lock().deliver();
            let latency = whole_millis(&mut state.lock().random, &LATENCY);
            sleep(latency).await;
            answer.try_recv().ok().filter(|_| is_answered).unwrap_or_else(|| {
                Err(DatabaseError::Unanswered("the simulated database has not answered".into()))
            })
        })
    }
}

impl Store for SimulatedDatabase {
    fn name(&self) -> String {
        format!("simulated database {}", self.index)
    }

    fn load<'a>(&'a self, key: &'a StateKey) -> Answer<'a, Loaded> {
        let key = key.clone();
        self.request(move |server| Ok(server.load(&key)))
    }

    fn take_over<'a>(
        &'a self,
        key: &'a StateKey,
        before: Option<u64>,
        after: u64,
    ) -> Answer<'a, Loaded> {
        let key = key.clone();
        self.request(move |server| Ok(server.take_over(&key, before, after)))
    }

    fn write<'a>(&'a self, write: &'a StateWrite) -> Answer<'a, Option<u64>> {
        let &StateWrite { owner, number, .. } = write;
        let (key, change) = (write.key.clone(), write.change.clone());
        let rows = write.rows.clone();
        let has_attachments = !write.attachments.is_empty();
        self.request(move |server| {
            if has_attachments {
                return Err(DatabaseError::Rejected(|| TableError::OtherStore));
            }
            server.write(&key, owner, number, change, rows)
        })
    }

    fn owners<'a>(&'a self, keys: &'a [StateKey]) -> Answer<'a, Vec<Option<u64>>> {
        let keys = keys.to_vec();
        self.request(move |server| Ok(keys.iter().map(|key| server.load(key).owner).collect()))
    }

    fn states<'a>(&'a self, range: &'a StateRange) -> Answer<'a, Vec<(String, StoredState)>> {
        let range = range.clone();
        self.request(move |server| Ok(server.states(&range)))
    }

    fn renew<'a>(&'a self, renewal: &'a Renewal) -> Answer<'a, Renewed> {
        self.node.get_or_init(|| renewal.node.clone());
        let renewal = renewal.clone();
        self.request(move |server| Ok(server.renew(&renewal)))
    }

    fn end_session(&self, session: u64) -> Answer<'_, ()> {
        self.request(move |server| {
            server.end_session(session);
            Ok(())
        })
    }

    fn acquire<'a>(&'a self, claim: &'a Claim) -> Answer<'a, Acquired> {
        let claim = claim.clone();
        self.request(move |server| server.acquire(&claim))
    }

    fn release(&self, claim: ClaimId) -> Answer<'_, ()> {
        self.request(move |server| {
            server.held.retain(|it| it.claim != claim);
            Ok(())
        })
    }

    fn holder<'a>(&'a self, space: LockSpace, key: &'a str) -> Answer<'a, Option<HeldKey>> {
        let key = key.to_owned();
        self.request(move |server| Ok(server.holder(space, &key).cloned()))
    }

    fn held_keys(&self, count: usize) -> Answer<'_, Vec<HeldKey>> {
        self.request(move |server| Ok(server.held.iter().take(count).cloned().collect()))
    }

    fn durable_format(&self) -> Answer<'_, DurableFormat> {
        self.request(|server| Ok(server.format))
    }

    fn raise_durable_format(&self, format: DurableFormat) -> Answer<'_, ()> {
        self.request(move |server| {
            server.format = server.format.max(format);
            Ok(())
        })
    }

    fn rows<'a>(
        &'a self,
        table: RowTable,
        ranges: &'a [RowRange],
        count: usize,
    ) -> Answer<'a, RowPage> {
        let ranges = ranges.to_vec();
        self.request(move |server| Ok(server.rows.page(table, &ranges, count)))
    }

    fn rows_size<'a>(&'a self, table: RowTable, range: &'a RowRange) -> Answer<'a, RowsSize> {
        let range = range.clone();
        self.request(move |server| Ok(server.rows.size(table, &range)))
    }

    fn change_rows<'a>(&'a self, changes: &'a [RowChange]) -> Answer<'a, ()> {
        let changes = changes.to_vec();
        self.request(move |server| server.rows.change(changes))
    }

    fn kinds(&self) -> Answer<'_, Vec<String>> {
        self.request(|server| Ok(server.kinds()))
    }
}

impl Clone for SimulatedDatabase {
    fn clone(&self) -> Self {
        self.databases.connect(self.index)
    }
}

impl fmt::Debug for SimulatedDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}
