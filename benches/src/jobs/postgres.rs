//! A queue in PostgreSQL with `SKIP LOCKED`, driven by `pgbench`. Each connection claims a batch of jobs in one transaction,
//! and deletes it in a second one.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{CALLERS, Figures, JOBS, SLOTS, free_port, output_of};
use crate::child::{Result, check};
use crate::folder::Folder;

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

/// The folder of the server's programs. Debian does not put them on the `PATH`.
fn programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions
        .map(|version| version.path().join("bin"))
        .filter(|it| it.join("pgbench").exists())
        .max()
}

pub fn is_installed() -> bool {
    programs().is_some()
}

/// A running server, which is stopped when this value is dropped.
struct Server<'a> {
    programs: PathBuf,
    folder: &'a Path,
    port: String,
    /// PostgreSQL refuses to run as root.
    is_root: bool,
}

/// Each slot is a connection that claims one job at a time.
pub fn measure_singly(folder: &Folder) -> Result<Figures> {
    measure(folder, |slots| slots)
}

pub fn measure_batches(folder: &Folder) -> Result<Figures> {
    measure(folder, |_| CONNECTIONS)
}

fn measure(folder: &Folder, connections_for: fn(u32) -> u32) -> Result<Figures> {
    let server = Server::start(folder.path())?;
    server.sql(SCHEMA)?;
    let added_per_s = server.transactions_per_s(ADD, CALLERS, JOBS / CALLERS, 1)?;
    let drain = |slots| server.drain(slots, connections_for(slots));
    Ok(Figures {
        added_per_s,
        drained_per_s: [drain(SLOTS[0])?, drain(SLOTS[1])?],
        idle_ms: None,
    })
}

impl<'a> Server<'a> {
    fn start(folder: &'a Path) -> Result<Self> {
        let is_root = output_of(Command::new("id").arg("-u"))?.trim() == "0";
        if is_root {
            output_of(Command::new("chown").arg("postgres").arg(folder))?;
        }
        let programs = programs().ok_or("PostgreSQL is not installed")?;
        let server = Self {
            programs,
            folder,
            port: free_port()?,
            is_root,
        };
        output_of(server.command("initdb").args([
            "--auth=trust",
            "--username=postgres",
            "--no-sync",
            "data",
        ]))?;
        let options =
            "-c max_connections=600 -c listen_addresses=127.0.0.1 -c unix_socket_directories=''";
        output_of(
            server
                .command("pg_ctl")
                .args(["start", "-D", "data", "-l", "log", "-o", options]),
        )?;
        Ok(server)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(if self.is_root { "runuser" } else { "env" });
        if self.is_root {
            command.args(["-u", "postgres", "--"]);
        }
        command
            .arg(self.programs.join(program))
            .current_dir(self.folder);
        command
            .env("PGHOST", "127.0.0.1")
            .env("PGPORT", &self.port)
            .env("PGUSER", "postgres");
        command
    }

    fn sql(&self, text: &str) -> Result<String> {
        output_of(self.command("psql").args(["-At", "-c", text]))
    }

    fn drain(&self, slots: u32, connections: u32) -> Result<f64> {
        // Single claims are too slow for all jobs.
        let rounds = JOBS / slots / if connections == slots { 8 } else { 1 };
        self.sql(SCHEMA)?;
        self.sql(&format!(
            "INSERT INTO jobs (args) SELECT '1234' FROM generate_series(1, {})",
            rounds * slots
        ))?;
        self.sql("VACUUM ANALYZE jobs")?;
        let batch = slots / connections;
        let batches_per_s = self.transactions_per_s(DRAIN, connections, rounds, batch)?;
        check(
            "the number of jobs that are left",
            self.sql("SELECT count(*) FROM jobs")?.trim(),
            "0",
        )?;
        Ok(batches_per_s * f64::from(batch))
    }

    /// Runs a script `count` times on each connection.
    fn transactions_per_s(
        &self,
        script: &str,
        connections: u32,
        count: u32,
        batch: u32,
    ) -> Result<f64> {
        std::fs::write(self.folder.join("script.sql"), script)?;
        let arguments = format!(
            "-n -M prepared -j 2 -f script.sql -c {connections} -t {count} -D batch={batch}"
        );
        let output = output_of(self.command("pgbench").args(arguments.split(' ')))?;
        let line = output.lines().find_map(|line| line.strip_prefix("tps = "));
        Ok(line
            .and_then(|line| line.split(' ').next())
            .ok_or("pgbench has printed no rate")?
            .parse()?)
    }
}

impl Drop for Server<'_> {
    fn drop(&mut self) {
        let _ = output_of(
            self.command("pg_ctl")
                .args(["stop", "-D", "data", "-m", "immediate"]),
        );
    }
}
