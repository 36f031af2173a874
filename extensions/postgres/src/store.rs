//! Saved state and locks. Each operation is one statement; `migrations` has the functions.
//!
//! Settings can be hidden, or change between two readings, so each write asks for a synchronous commit. The request is
//! part of the statement, because a pooler keeps no session settings, and a trigger would need a migration.

mod rows;

use data_encoding::HEXLOWER;
use serde_json::json;
use starlings_tables::store::{
    Acquired, Answer, Attachment, Claim, ClaimId, DatabaseError, DurableFormat, HeldKey, Loaded,
    LockSpace, Renewal, Renewed, RowChange, RowPage, RowRange, RowTable, RowsSize, StateChange,
    StateKey, StateRange, StateWrite, Store, StoredState,
};
use starlings_tables::{TableError, Token};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::connection::{DURABLY, Failure, get, only};
use crate::parameters::Parameters;
use crate::{Postgres, schema};

/// An open transaction keeps autovacuum from removing dead rows, which slows queues and inboxes down.
const GAUGES: &str = "
    select 'dead_job_rows' as name, n_dead_tup as value from pg_stat_user_tables where relid = 'starlings.jobs'::regclass
    union all
    select 'dead_durable_rows', n_dead_tup from pg_stat_user_tables where relid = to_regclass('starlings.durable_rows')
    union all
    select 'durable_rows_bytes', pg_total_relation_size(relid) from pg_stat_user_tables
    where relid = to_regclass('starlings.durable_rows')
    union all
    select 'oldest_transaction_age', coalesce(max(greatest(age(backend_xid), age(backend_xmin))), 0)::bigint
    from pg_stat_activity where datname = current_database()";

/// The parameter `$1`, in an expression that lets its statement pass `starlings.fence_old_client`. An argument is evaluated before
/// its function runs, and schemas without the fence ignore the setting, so one statement serves all of them.
const PAST_FENCE: &str = "case when set_config('starlings.client', '6', true) <> '' then $1 end";

/// The [`Attachment`] for a change of a queue.
pub(crate) struct JobChange {
    pub(crate) postgres: Postgres,
    pub(crate) json: String,
}

impl Store for Postgres {
    fn name(&self) -> String {
        self.inner.settings.name.clone()
    }

    fn load<'a>(&'a self, key: &'a StateKey) -> Answer<'a, Loaded> {
        Box::pin(async move {
            let text = "select store_id, owner, form, value from starlings.meta left join starlings.load_state($1, $2) on true";
            let parameters: &Parameters<'_> =
                &[(&key.kind.as_bytes(), Type::BYTEA), (&key.key.as_bytes(), Type::BYTEA)];
            self.loaded(text, parameters).await
        })
    }

    fn take_over<'a>(
        &'a self,
        key: &'a StateKey,
        before: Option<u64>,
        after: u64,
    ) -> Answer<'a, Loaded> {
        Box::pin(async move {
            let parameters: &Parameters<'_> = &[
                (&key.kind.as_bytes(), Type::BYTEA),
                (&key.key.as_bytes(), Type::BYTEA),
                (&before.map(u64::cast_signed), Type::INT8),
                (&after.cast_signed(), Type::INT8),
            ];
            let text = &format!(
                "select store_id, owner, form, value, {DURABLY}
                from starlings.meta left join starlings.take_state_over({PAST_FENCE}, $2, $3, $4) on true"
            );
            self.loaded(text, parameters).await
        })
    }

    fn accepts(&self, attachment: &Attachment) -> bool {
        self.json_of(attachment).is_ok()
    }

    fn jobs_cancellation(&self, queue: &str, key_prefix: &[u8]) -> Option<Attachment> {
        let json = prefix_cancellation(queue, key_prefix);
        Some(Box::new(JobChange { postgres: self.clone(), json }))
    }

    fn write<'a>(&'a self, write: &'a StateWrite) -> Answer<'a, Option<u64>> {
        Box::pin(async move {
            let (change, state) = match &write.change {
                StateChange::Save(state) => ("save", Some(state)),
                StateChange::Keep => ("keep", None),
                StateChange::Remove => ("remove", None),
                StateChange::RemoveIfEmpty => ("remove if empty", None),
            };
            let job_changes = write
                .attachments
                .iter()
                .map(|it| self.json_of(it))
                .collect::<Result<Vec<_>, _>>()?;
            let of_state: &Parameters<'_> = &[
                (&write.key.kind.as_bytes(), Type::BYTEA),
                (&write.key.key.as_bytes(), Type::BYTEA),
                (&write.owner.cast_signed(), Type::INT8),
                (&write.number.cast_signed(), Type::INT8),
                (&change, Type::TEXT),
                (&state.map(|it| it.form.cast_signed()), Type::INT8),
                (&state.map(|it| &it.bytes), Type::BYTEA),
                (&job_changes, Type::TEXT_ARRAY),
            ];

            let columns = rows::Columns::new(&write.rows);
            let mut parameters = of_state.to_vec();
            // Only the first function exists before schema 6.
            let (function, of_rows) = if write.rows.is_empty() {
                ("write_state", "")
            } else {
                parameters.extend(columns.parameters());
                ("write_state_and_rows", ", $9, $10, $11")
            };
            let text = |deadline: &str| {
                format!(
                    "select starlings.{function}({PAST_FENCE}, $2, $3, $4, $5, $6, $7, $8{of_rows}, {deadline}) as owner, {DURABLY}"
                )
            };

            let pool = &self.inner.pool;
            let rows = if job_changes.is_empty() {
                pool.query(&text("null"), &parameters).await
            } else {
                let deadline = format!("${}", parameters.len() + 1);
                pool.save_with_jobs(&text(&deadline), &parameters).await
            };
            #[cfg(feature = "jobs")]
            if rows.as_ref().is_err_and(|failure| failure.has_code(Self::JOB_STALE)) {
                return Err(DatabaseError::Rejected(|| starlings_jobs::JobError::Stale.into()));
            }
            Ok(get::<Option<i64>>(&only(rows?)?, "owner")?.map(i64::cast_unsigned))
        })
    }

    fn owners<'a>(&'a self, keys: &'a [StateKey]) -> Answer<'a, Vec<Option<u64>>> {
        Box::pin(async move {
            let (kinds, keys): (Vec<_>, Vec<_>) =
                keys.iter().map(|it| (it.kind.as_bytes(), it.key.as_bytes())).unzip();
            let text = "select starlings.owners($1, $2) as owners";
            let lists: &Parameters<'_> = &[(&kinds, Type::BYTEA_ARRAY), (&keys, Type::BYTEA_ARRAY)];
            let owners: Vec<Option<i64>> = get(&self.row(text, lists).await?, "owners")?;
            Ok(owners.into_iter().map(|it| it.map(i64::cast_unsigned)).collect())
        })
    }

    fn states<'a>(&'a self, range: &'a StateRange) -> Answer<'a, Vec<(String, StoredState)>> {
        Box::pin(async move {
            let parameters: &Parameters<'_> = &[
                (&range.kind.as_bytes(), Type::BYTEA),
                (&range.from.as_bytes(), Type::BYTEA),
                (&range.to.as_ref().map(String::as_bytes), Type::BYTEA),
                (&i64::try_from(range.count).unwrap_or(i64::MAX), Type::INT8),
            ];
            let text = "select key, form, value from starlings.list_states($1, $2, $3, $4)";
            let rows = self.inner.pool.query(text, parameters).await?;
            rows.iter().map(|row| Ok((key_in(row)?, state_in(row)?))).collect()
        })
    }

    fn renew<'a>(&'a self, renewal: &'a Renewal) -> Answer<'a, Renewed> {
        Box::pin(async move {
            let claims: Vec<_> = renewal.claims.iter().map(|number| number.cast_signed()).collect();
            let text = "select is_alive, store_id, store_id || '/' || boot_epoch as run_id, version, oldest_client
                from starlings.renew($1, $2, $3, $4, $5), starlings.meta";
            let parameters: &Parameters<'_> = &[
                (&renewal.session.cast_signed(), Type::INT8),
                (&renewal.is_new, Type::BOOL),
                (&renewal.node.as_str(), Type::TEXT),
                (&claims, Type::INT8_ARRAY),
                (&renewal.next_claim.cast_signed(), Type::INT8),
            ];
            let has_others = self.inner.pool.shrink();
            // If the server has one place left, the pool that all operations can share must get it.
            let pool = if renewal.is_new && !has_others {
                &self.inner.pool
            } else {
                &self.inner.lease_pool
            };
            let rows = match pool.query(text, parameters).await {
                // The node's other connections may have taken the last places in the server.
                Err(Failure::Other(DatabaseError::Unavailable(_))) if has_others => {
                    self.inner.pool.query(text, parameters).await
                }
                rows => rows,
            };
            let row = schema::meta_in(rows?)?;
            // A node that has loaded no state yet must notice a loss too.
            let _ = self.store_id.set(get(&row, "store_id")?);
            schema::check_row(&row)?;
            if renewal.is_new && get::<i32>(&row, "version")? == 4 {
                tracing::warn!(node = %renewal.node, "the schema `starlings` has version 4, which matches the arguments of jobs by position: call `migrate`");
            }
            Ok(Renewed { is_alive: get(&row, "is_alive")?, store_id: get(&row, "run_id")? })
        })
    }

    fn end_session(&self, session: u64) -> Answer<'_, ()> {
        Box::pin(async move {
            let text = "select starlings.end_session($1)";
            self.inner.lease_pool.query(text, &[(&session.cast_signed(), Type::INT8)]).await?;
            Ok(())
        })
    }

    fn acquire<'a>(&'a self, claim: &'a Claim) -> Answer<'a, Acquired> {
        Box::pin(async move {
            let keys: Vec<_> = claim.keys.iter().map(String::as_bytes).collect();
            let row = self.row(
                "select outcome, token_epoch, token_version, (taken).* from starlings.acquire($1, $2, $3, $4, $5)",
                &[
                    (&claim.id.session.cast_signed(), Type::INT8),
                    (&claim.id.number.cast_signed(), Type::INT8),
                    (&number_of(claim.space), Type::INT2),
                    (&keys, Type::BYTEA_ARRAY),
                    (&claim.holder, Type::BYTEA),
                ],
            ).await?;
            match get(&row, "outcome")? {
                "granted" => {
                    let token = Token {
                        epoch: unsigned(&row, "token_epoch")?,
                        version: unsigned(&row, "token_version")?,
                    };
                    Ok(Acquired::Granted(token))
                }
                "taken" => held_key_in(&row).map(Acquired::Busy),
                "paused" => Err(DatabaseError::Unavailable(
                    "PostgreSQL grants no locks for 11 s after a restart or a failover".to_owned(),
                )),
                _ => Err(DatabaseError::Unavailable(
                    "the node's session in PostgreSQL has ended".to_owned(),
                )),
            }
        })
    }

    fn release(&self, claim: ClaimId) -> Answer<'_, ()> {
        Box::pin(async move {
            let (session, number) = (claim.session.cast_signed(), claim.number.cast_signed());
            let parameters: &Parameters<'_> = &[(&session, Type::INT8), (&number, Type::INT8)];
            self.row("select starlings.release($1, $2)", parameters).await.map(drop)
        })
    }

    fn holder<'a>(&'a self, space: LockSpace, key: &'a str) -> Answer<'a, Option<HeldKey>> {
        Box::pin(async move {
            let text = "select * from starlings.held_keys where space = $1 and key = $2";
            let parameters: &Parameters<'_> =
                &[(&number_of(space), Type::INT2), (&key.as_bytes(), Type::BYTEA)];
            self.inner.pool.query(text, parameters).await?.first().map(held_key_in).transpose()
        })
    }

    fn held_keys(&self, count: usize) -> Answer<'_, Vec<HeldKey>> {
        Box::pin(async move {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            let text = "select * from starlings.held_keys limit $1";
            let rows = self.inner.pool.query(text, &[(&count, Type::INT8)]).await?;
            rows.iter().map(held_key_in).collect()
        })
    }

    fn gauges(&self) -> Answer<'_, Vec<(String, u64)>> {
        Box::pin(async move {
            let rows = self.inner.pool.query(GAUGES, &[]).await?;
            rows.iter().map(|row| Ok((get(row, "name")?, unsigned(row, "value")?))).collect()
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
        Box::pin(rows::change(self, changes))
    }

    fn kinds(&self) -> Answer<'_, Vec<String>> {
        Box::pin(async move {
            let rows = self.inner.pool.query("select starlings.kinds() as key", &[]).await?;
            rows.iter().map(key_in).collect()
        })
    }
}

impl Postgres {
    pub(crate) async fn row(
        &self,
        text: &str,
        parameters: &Parameters<'_>,
    ) -> Result<Row, DatabaseError> {
        only(self.inner.pool.query(text, parameters).await?)
    }

    /// Reads a state, unless the schema was created anew since this value first used it. A restore keeps the `store_id`.
    async fn loaded(&self, text: &str, values: &Parameters<'_>) -> Result<Loaded, DatabaseError> {
        let row = schema::meta_in(self.inner.pool.query(text, values).await?)?;
        let id: &str = get(&row, "store_id")?;
        if self.store_id.get_or_init(|| id.into()) != id && *self.inner.migrated_id.lock() != id {
            let why = "has lost the data that this node has used: restore it, or restart the node to begin without it";
            return Err(DatabaseError::Misconfigured(format!("{} {why}", self.name())));
        }
        let state = get::<Option<i64>>(&row, "form")?.map(|_| state_in(&row)).transpose()?;
        Ok(Loaded { owner: get::<Option<i64>>(&row, "owner")?.map(i64::cast_unsigned), state })
    }

    fn json_of<'a>(&self, attachment: &'a Attachment) -> Result<&'a str, DatabaseError> {
        let is_own =
            |it: &&JobChange| it.postgres.inner.settings.hosts == self.inner.settings.hosts;
        let change = attachment.downcast_ref::<JobChange>().filter(is_own);
        change.map(|it| it.json.as_str()).ok_or(DatabaseError::Rejected(|| TableError::OtherStore))
    }
}

/// The change that cancels the jobs whose keys begin with a prefix.
pub(crate) fn prefix_cancellation(queue: &str, key_prefix: &[u8]) -> String {
    let from = HEXLOWER.encode(key_prefix);
    // A key consists of UTF-8 and short varints, so it never has four bytes of 255 in a row.
    let to = format!("{from}ffffffff");
    json!({ "change": "cancel range", "queue": queue, "from": from, "to": to }).to_string()
}

const fn number_of(space: LockSpace) -> i16 {
    match space {
        LockSpace::Locks => 0,
        LockSpace::Names => 1,
    }
}

pub(crate) fn unsigned(row: &Row, column: &str) -> Result<u64, DatabaseError> {
    get(row, column).map(i64::cast_unsigned)
}

fn key_in(row: &Row) -> Result<String, DatabaseError> {
    Ok(String::from_utf8_lossy(get(row, "key")?).into_owned())
}

fn state_in(row: &Row) -> Result<StoredState, DatabaseError> {
    Ok(StoredState { bytes: get(row, "value")?, form: unsigned(row, "form")? })
}

fn held_key_in(row: &Row) -> Result<HeldKey, DatabaseError> {
    let is_name = get::<i16>(row, "space")? == number_of(LockSpace::Names);
    Ok(HeldKey {
        space: if is_name { LockSpace::Names } else { LockSpace::Locks },
        key: key_in(row)?,
        claim: ClaimId { session: unsigned(row, "session")?, number: unsigned(row, "claim")? },
        holder: get(row, "holder")?,
    })
}
