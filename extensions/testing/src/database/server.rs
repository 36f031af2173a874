//! The contents of a simulated database. Each method is one operation of [`Store`](starlings::store::Store).

use starlings::store::{
    Acquired, Claim, DatabaseError, DurableFormat, HeldKey, Loaded, LockSpace, Renewal, Renewed,
    RowChange, SESSION_TIME, StateChange, StateKey, StateRange, StoredState,
};
use starlings::tables::Token;
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use tokio::time::Instant;

use super::rows::Rows;

pub(super) struct Server {
    index: usize,
    /// When the current request has arrived.
    now: Instant,
    states: OrdMap<StateKey, Record>,
    pub(super) format: DurableFormat,
    pub(super) rows: Rows,
    /// When each session expires.
    sessions: OrdMap<u64, Instant>,
    pub(super) held: Vec<HeldKey>,
    /// The latest token. Its epoch counts the starts of the server.
    token: Token,
    /// No lock is granted before this time, because a holder may not have noticed a restart yet.
    grants_from: Instant,
}

struct Record {
    owner: u64,
    /// The number of the owner's latest write.
    number: u64,
    state: Option<StoredState>,
}

impl Server {
    pub(super) fn new(index: usize) -> Self {
        Self {
            index,
            now: Instant::now(),
            states: OrdMap::new(),
            format: DurableFormat::Undecided,
            rows: Rows::default(),
            sessions: OrdMap::new(),
            held: Vec::new(),
            token: Token { epoch: 1, version: 0 },
            grants_from: Instant::now(),
        }
    }

    pub(super) fn restart(&mut self) {
        self.sessions.clear();
        self.held.clear();
        self.token = Token { epoch: self.token.epoch + 1, version: 0 };
        self.grants_from = Instant::now() + SESSION_TIME;
    }

    /// Ends the sessions that have expired.
    pub(super) fn advance_to(&mut self, now: Instant) {
        self.now = now;
        self.sessions.retain(|_, expires_at| *expires_at > now);
        self.held.retain(|it| self.sessions.contains_key(&it.claim.session));
    }

    pub(super) fn load(&self, key: &StateKey) -> Loaded {
        let loaded = |it: &Record| Loaded { owner: Some(it.owner), state: it.state.clone() };
        self.states.get(key).map(loaded).unwrap_or_default()
    }

    pub(super) fn take_over(&mut self, key: &StateKey, before: Option<u64>, after: u64) -> Loaded {
        let Loaded { owner, state } = self.load(key);
        if owner == before {
            self.states.insert(key.clone(), Record { owner: after, number: 0, state });
        }
        self.load(key)
    }

    pub(super) fn write(
        &mut self,
        key: &StateKey,
        owner: u64,
        number: u64,
        change: StateChange,
        rows: Vec<RowChange>,
    ) -> Result<Option<u64>, DatabaseError> {
        let Some(record) = self.states.get_mut(key) else { return Ok(None) };
        if record.owner != owner || record.number >= number {
            return Ok(Some(record.owner));
        }

        self.rows.change(rows)?;
        record.number = number;
        match change {
            StateChange::Save(state) => record.state = Some(state),
            StateChange::RemoveIfEmpty if record.state.is_some() => {}
            StateChange::Remove | StateChange::RemoveIfEmpty => drop(self.states.remove(key)),
            StateChange::Keep => {}
        }
        Ok(Some(owner))
    }

    pub(super) fn kinds(&self) -> Vec<String> {
        let kinds: OrdSet<_> = self.states.keys().map(|key| &*key.kind).collect();
        kinds.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn states(&self, range: &StateRange) -> Vec<(String, StoredState)> {
        let from = StateKey { kind: range.kind.clone(), key: range.from.as_str().into() };
        let is_within = |key: &StateKey| {
            key.kind == range.kind && range.to.as_deref().is_none_or(|to| *key.key < *to)
        };
        let records = self.states.range(from..).take_while(|(key, _)| is_within(key));
        let states = records.filter_map(|(key, it)| Some((key.key.to_string(), it.state.clone()?)));
        states.take(range.count).collect()
    }

    pub(super) fn renew(&mut self, renewal: &Renewal) -> Renewed {
        let Renewal { session, is_new, claims, next_claim, .. } = renewal;
        let is_alive = *is_new || self.sessions.contains_key(session);
        if is_alive {
            self.sessions.insert(*session, self.now + SESSION_TIME);
        }
        self.held.retain(|HeldKey { claim, .. }| {
            claim.session != *session
                || claim.number >= *next_claim
                || claims.contains(&claim.number)
        });
        Renewed { is_alive, store_id: format!("simulated-{}/{}", self.index, self.token.epoch) }
    }

    /// The session's keys are freed before the next request.
    pub(super) fn end_session(&mut self, session: u64) {
        self.sessions.remove(&session);
    }

    pub(super) fn acquire(&mut self, claim: &Claim) -> Result<Acquired, DatabaseError> {
        if self.now < self.grants_from || !self.sessions.contains_key(&claim.id.session) {
            let why = "the simulated database has restarted, or the node's session has ended";
            return Err(DatabaseError::Unavailable(why.to_owned()));
        }
        if let Some(held) = claim.keys.iter().find_map(|key| self.holder(claim.space, key)) {
            return Ok(Acquired::Busy(held.clone()));
        }
        self.held.extend(claim.keys.iter().map(|key| HeldKey {
            space: claim.space,
            key: key.clone(),
            claim: claim.id,
            holder: claim.holder.clone(),
        }));
        self.token.version += 1;
        Ok(Acquired::Granted(self.token))
    }

    pub(super) fn holder(&self, space: LockSpace, key: &str) -> Option<&HeldKey> {
        self.held.iter().find(|it| it.space == space && it.key == key)
    }
}
