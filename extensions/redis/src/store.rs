//! Saved state and locks. Each operation is one run of a script.
//!
//! After a failover of Redis, the old primary refuses locks and the promoted one grants them, because clients are sent
//! to the latter. The price is that a primary whose replica was merely removed needs one command from an operator.

mod rows;

use std::sync::Arc;

use redis::{FromRedisValue, ToRedisArgs};
use starlings_runtime::internal::ordered::OrdSet;
use starlings_tables::store::{
    Acquired, Answer, Claim, ClaimId, DatabaseError, DurableFormat, HeldKey, Loaded, LockSpace,
    Renewal, Renewed, RowChange, RowPage, RowRange, RowTable, RowsSize, StateChange, StateKey,
    StateRange, StateWrite, Store, StoredState,
};
use starlings_tables::{TableError, Token};

use crate::link::Link;
use crate::server::{Need, Server};
use crate::{Inner, Redis};
use rows::Changes;

/// The operations of `lua/states.lua` whose answers wait for the disk.
const WRITES: [&str; 4] = ["write", "take over", "raise format", "change rows"];

/// A key after its space, and its session, claim and holder.
type HeldReply = (String, u64, u64, Vec<u8>);

impl Store for Redis {
    fn name(&self) -> String {
        self.inner.settings.name.clone()
    }

    fn load<'a>(&'a self, key: &'a StateKey) -> Answer<'a, Loaded> {
        Box::pin(async { self.on_states("load", (&*key.kind, &*key.key)).await.map(loaded_of) })
    }

    fn take_over<'a>(
        &'a self,
        key: &'a StateKey,
        before: Option<u64>,
        after: u64,
    ) -> Answer<'a, Loaded> {
        let arguments = (&*key.kind, &*key.key, after, before);
        Box::pin(async move { self.on_states("take over", arguments).await.map(loaded_of) })
    }

    fn accepts(&self, _: &starlings_tables::store::Attachment) -> bool {
        false
    }

    fn write<'a>(&'a self, write: &'a StateWrite) -> Answer<'a, Option<u64>> {
        Box::pin(async move {
            if !write.attachments.is_empty() {
                return Err(DatabaseError::Rejected(|| TableError::OtherStore));
            }
            let (change, state) = match &write.change {
                StateChange::Save(state) => ("save", Some((state.form, state.bytes.as_slice()))),
                StateChange::Keep => ("keep", None),
                StateChange::Remove => ("remove", None),
                StateChange::RemoveIfEmpty => ("remove if empty", None),
            };
            let StateWrite { key, owner, number, .. } = write;
            let of_state = (&*key.kind, &*key.key, owner, number, change, state);
            self.on_states("write", (of_state, Changes(&write.rows))).await
        })
    }

    fn owners<'a>(&'a self, keys: &'a [StateKey]) -> Answer<'a, Vec<Option<u64>>> {
        let keys: Vec<_> = keys.iter().map(|it| (&*it.kind, &*it.key)).collect();
        Box::pin(self.on_states("owners", keys))
    }

    fn states<'a>(&'a self, range: &'a StateRange) -> Answer<'a, Vec<(String, StoredState)>> {
        Box::pin(async move {
            let to = range.to.as_ref().map_or_else(|| "+".to_owned(), |key| format!("({key}"));
            let arguments = (&*range.kind, format!("[{}", range.from), to, range.count);
            let states: Vec<(String, u64, Vec<u8>)> = self.on_states("list", arguments).await?;
            let state = |(key, form, bytes)| (key, StoredState { bytes, form });
            Ok(states.into_iter().map(state).collect())
        })
    }

    fn renew<'a>(&'a self, renewal: &'a Renewal) -> Answer<'a, Renewed> {
        Box::pin(async move {
            let arguments = (renewal.session, renewal.is_new, renewal.next_claim, &renewal.claims);
            let (is_alive, store_id, data_id) =
                self.on_locks(&self.inner.lease_link, Need::NoEviction, "renew", arguments).await?;
            // A node that has loaded no state yet must notice a loss too.
            self.replace_data_id("", data_id);
            Ok(Renewed { is_alive, store_id })
        })
    }

    fn end_session(&self, session: u64) -> Answer<'_, ()> {
        Box::pin(self.on_locks(&self.inner.lease_link, Need::Nothing, "end", session))
    }

    fn acquire<'a>(&'a self, claim: &'a Claim) -> Answer<'a, Acquired> {
        Box::pin(async move {
            let keys: Vec<_> = claim.keys.iter().map(|key| field_of(claim.space, key)).collect();
            let arguments = (claim.id.session, claim.id.number, claim.holder.as_slice(), keys);
            let (outcome, token, held): (String, Option<(u64, u64)>, Option<HeldReply>) =
                self.on_locks(&self.inner.link, Need::NoEviction, "acquire", arguments).await?;
            let granted = token.map(|(epoch, version)| Acquired::Granted(Token { epoch, version }));
            granted.or_else(|| held.map(held_key_of).map(Acquired::Busy)).ok_or_else(|| {
                DatabaseError::Unavailable(match &*outcome {
                    "paused" => {
                        "Redis grants no locks for 11 s after its first use, a restart or a flush"
                            .to_owned()
                    }
                    _ => "the node's session in Redis has ended".to_owned(),
                })
            })
        })
    }

    fn release(&self, claim: ClaimId) -> Answer<'_, ()> {
        Box::pin(self.on_locks(
            &self.inner.link,
            Need::Nothing,
            "release",
            (claim.session, claim.number),
        ))
    }

    fn holder<'a>(&'a self, space: LockSpace, key: &'a str) -> Answer<'a, Option<HeldKey>> {
        Box::pin(async move {
            let held: Option<HeldReply> = self
                .on_locks(&self.inner.link, Need::Nothing, "holder", field_of(space, key))
                .await?;
            Ok(held.map(held_key_of))
        })
    }

    fn held_keys(&self, count: usize) -> Answer<'_, Vec<HeldKey>> {
        Box::pin(async move {
            let all: Vec<HeldReply> =
                self.on_locks(&self.inner.link, Need::Nothing, "list", count).await?;
            Ok(all.into_iter().map(held_key_of).collect())
        })
    }

    fn gauges(&self) -> Answer<'_, Vec<(String, u64)>> {
        Box::pin(async {
            let connected = self.inner.link.checked(Need::Nothing).await?;
            Ok(vec![
                ("used_memory_bytes".to_owned(), connected.server.used_memory_bytes),
                ("max_memory_bytes".to_owned(), connected.server.max_memory_bytes),
            ])
        })
    }

    fn durable_format(&self) -> Answer<'_, DurableFormat> {
        Box::pin(rows::format(self))
    }

    fn raise_durable_format(&self, format: DurableFormat) -> Answer<'_, ()> {
        Box::pin(rows::raise_format(self, format))
    }

    fn rows<'a>(
        &'a self,
        table: RowTable,
        ranges: &'a [RowRange],
        count: usize,
    ) -> Answer<'a, RowPage> {
        Box::pin(rows::read(self, table, ranges, count))
    }

    fn rows_size<'a>(&'a self, table: RowTable, range: &'a RowRange) -> Answer<'a, RowsSize> {
        Box::pin(rows::measure(self, table, range))
    }

    fn change_rows<'a>(&'a self, changes: &'a [RowChange]) -> Answer<'a, ()> {
        Box::pin(self.on_states("change rows", Changes(changes)))
    }

    fn kinds(&self) -> Answer<'_, Vec<String>> {
        Box::pin(async move {
            let (mut kinds, mut cursor) = (OrdSet::new(), 0_u64);
            loop {
                let keys: Vec<String>;
                (cursor, keys) = self.on_states("kinds", cursor).await?;
                let found = keys.iter().filter_map(|key| key.strip_prefix("starlings:keys:"));
                kinds.extend(found.map(str::to_owned));
                if cursor == 0 {
                    return Ok(kinds.into_iter().collect());
                }
            }
        })
    }
}

impl Redis {
    async fn on_states<T: FromRedisValue>(
        &self,
        operation: &str,
        arguments: impl ToRedisArgs,
    ) -> Result<T, DatabaseError> {
        let Inner { link, batches, scripts, .. } = &*self.inner;
        let (known, is_strict) = (self.data_id.lock().clone(), !self.accepts_lost_writes);
        let need = if is_strict { Need::Durability } else { Need::NoEviction };
        let arguments = (operation, arguments, if is_strict { &*known } else { "" });
        let must_sync = is_strict && WRITES.contains(&operation);
        let (found, answer) = if must_sync && link.checked(need).await?.server.has_waitaof {
            batches.write(arguments).await?
        } else {
            link.run::<(String, T)>(need, |_| scripts.states.arg(arguments)).await?
        };
        if found != known && self.replace_data_id(&known, found) && !known.is_empty() {
            tracing::warn!(store = link.name(), "Redis has lost all saved states");
        }
        Ok(answer)
    }

    /// Returns `false` if another operation has replaced the id first.
    fn replace_data_id(&self, before: &str, after: String) -> bool {
        let mut id = self.data_id.lock();
        (*id == before).then(|| *id = after).is_some()
    }

    async fn on_locks<T: FromRedisValue>(
        &self,
        link: &Arc<Link>,
        need: Need,
        operation: &str,
        arguments: impl ToRedisArgs,
    ) -> Result<T, DatabaseError> {
        let data_id = self.data_id.lock().clone();
        let script = |it: &Server| {
            let replication = (&it.replicating, &it.promoted_from);
            self.inner.scripts.locks.arg((operation, &it.run_id, arguments, replication, data_id))
        };
        link.run(need, script).await
    }
}

fn loaded_of((owner, form, bytes): (Option<u64>, Option<u64>, Option<Vec<u8>>)) -> Loaded {
    Loaded { owner, state: form.zip(bytes).map(|(form, bytes)| StoredState { bytes, form }) }
}

fn field_of(space: LockSpace, key: &str) -> String {
    match space {
        LockSpace::Locks => format!("0{key}"),
        LockSpace::Names => format!("1{key}"),
    }
}

fn held_key_of((field, session, number, holder): HeldReply) -> HeldKey {
    let (space, key) = field.split_at_checked(1).unwrap_or_default();
    let space = if space == "1" { LockSpace::Names } else { LockSpace::Locks };
    HeldKey { space, key: key.to_owned(), claim: ClaimId { session, number }, holder }
}
