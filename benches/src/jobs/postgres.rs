//! A queue in PostgreSQL with `SKIP LOCKED`, driven by `pgbench`. Each connection claims a batch of jobs in one transaction,
//! and deletes it in a second one.

use super::{CALLERS, Figures, JOBS, SLOTS};
use crate::child::{Result, check};
use crate::folder::Folder;
use crate::servers::PostgresServer;

/// The number of connections that share the slots when they claim batches.
const CONNECTIONS: u32 = 4;

const SCHEMA: &str = "
    DROP TABLE IF EXISTS jobs;
    CREATE TABLE jobs (
        id bigserial PRIMARY KEY, is_running bool NOT NULL DEFAULT false, priority smallint NOT NULL DEFAULT 1,
        due timestamptz NOT NULL DEFAULT now(), attempt int NOT NULL DEFAULT 0, args bytea NOT NULL
    );
    CREATE INDEX ON jobs (priority, due, id) WHERE NOT is_running;";

const ADD: &str = "INSERT INTO jobs (args) VALUES ('1234') RETURNING id;";

const DRAIN: &str = r"
    WITH claimed AS (
        UPDATE jobs SET is_running = true, attempt = attempt + 1
        WHERE id = ANY(ARRAY(
            SELECT id FROM jobs WHERE NOT is_running AND due <= now()
            ORDER BY priority, due, id LIMIT :batch FOR UPDATE SKIP LOCKED
        ))
        RETURNING id, args
    ) SELECT coalesce(array_agg(id), '{}') AS ids, array_agg(args) AS args FROM claimed \gset
    DELETE FROM jobs WHERE id = ANY(CAST(:ids AS bigint[]));";

/// Each slot is a connection that claims one job at a time.
pub fn measure_singly(folder: &Folder) -> Result<Figures> {
    measure(folder, |slots| slots)
}

pub fn measure_batches(folder: &Folder) -> Result<Figures> {
    measure(folder, |_| CONNECTIONS)
}

fn measure(folder: &Folder, connections_for: fn(u32) -> u32) -> Result<Figures> {
    let server = PostgresServer::start(folder.path())?;
    server.sql(SCHEMA)?;
    let added_per_s = server.scripts_per_s(
        ADD,
        &format!("-M prepared -c {CALLERS} -t {}", JOBS / CALLERS),
    )?;
    let drain = |slots| drained_per_s(&server, slots, connections_for(slots));
    Ok(Figures {
        added_per_s,
        drained_per_s: [drain(SLOTS[0])?, drain(SLOTS[1])?],
        idle_ms: None,
    })
}

fn drained_per_s(server: &PostgresServer<'_>, slots: u32, connections: u32) -> Result<f64> {
    // Single claims are too slow for all jobs.
    let rounds = JOBS / slots / if connections == slots { 8 } else { 1 };
    server.sql(SCHEMA)?;
    server.sql(&format!(
        "INSERT INTO jobs (args) SELECT '1234' FROM generate_series(1, {})",
        rounds * slots
    ))?;
    server.sql("VACUUM ANALYZE jobs")?;
    let batch = slots / connections;
    let batches_per_s = server.scripts_per_s(
        DRAIN,
        &format!("-M prepared -c {connections} -t {rounds} -D batch={batch}"),
    )?;
    check(
        "the number of jobs that are left",
        server.sql("SELECT count(*) FROM jobs")?.trim(),
        "0",
    )?;
    Ok(batches_per_s * f64::from(batch))
}
