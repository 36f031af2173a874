//! PostgreSQL and Redis, started for one measurement. Both sync each change before they acknowledge it.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::child::Result;

/// The folder of the server's programs. Debian does not put them on the `PATH`.
fn programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions
        .map(|version| version.path().join("bin"))
        .filter(|it| it.join("pgbench").exists())
        .max()
}

pub fn has_postgres() -> bool {
    programs().is_some()
}

/// A running server, which is stopped when this value is dropped.
pub struct PostgresServer<'a> {
    programs: PathBuf,
    folder: &'a Path,
    port: String,
    /// PostgreSQL refuses to run as root.
    is_root: bool,
}

impl<'a> PostgresServer<'a> {
    pub fn start(folder: &'a Path) -> Result<Self> {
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

    pub fn sql(&self, text: &str) -> Result<String> {
        output_of(&mut self.sql_command(text))
    }

    pub fn sql_command(&self, text: &str) -> Command {
        let mut command = self.command("psql");
        command.args(["-At", "-c", text]);
        command
    }

    /// Starts a session whose transaction stays open until the server stops.
    pub fn open_transaction(&self) -> Result<Child> {
        let session = self
            .sql_command("select txid_current(), pg_sleep(86400)")
            .stderr(Stdio::null())
            .spawn()?;
        let sleepers = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'";
        while self.sql(sleepers)?.trim() == "0" {}
        Ok(session)
    }

    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    /// Runs a script with `pgbench`, and returns how often it ran per second.
    pub fn scripts_per_s(&self, script: &str, options: &str) -> Result<f64> {
        std::fs::write(self.folder.join("script.sql"), script)?;
        let arguments = format!("-n -j 2 -f script.sql {options}");
        let output = output_of(self.command("pgbench").args(arguments.split(' ')))?;
        let line = output.lines().find_map(|line| line.strip_prefix("tps = "));
        Ok(line
            .and_then(|line| line.split(' ').next())
            .ok_or("pgbench has printed no rate")?
            .parse()?)
    }
}

impl Drop for PostgresServer<'_> {
    fn drop(&mut self) {
        let _ = output_of(
            self.command("pg_ctl")
                .args(["stop", "-D", "data", "-m", "immediate"]),
        );
    }
}

/// A running server, which is killed when this value is dropped.
pub struct RedisServer {
    process: Child,
    port: String,
}

pub fn has_program(name: &str) -> bool {
    output_of(Command::new(name).arg("--version")).is_ok()
}

impl RedisServer {
    pub fn start(folder: &Path) -> Result<Self> {
        let port = free_port()?;
        let process = Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &port, "--save", ""])
            .args(["--appendonly", "yes", "--appendfsync", "always"])
            .current_dir(folder)
            .stdout(Stdio::null())
            .spawn()?;
        let server = Self { process, port };
        for _ in 0..100 {
            if server.run("redis-cli", &["ping"]).is_ok() {
                return Ok(server);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Err("Redis has not started".into())
    }

    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }

    /// Runs `redis-cli` or `redis-benchmark`.
    pub fn run(&self, program: &str, arguments: &[&str]) -> Result<String> {
        output_of(
            Command::new(program)
                .args(["-p", &self.port])
                .args(arguments),
        )
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Runs a program to its end, and returns its output.
pub fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    if !output.status.success() {
        return Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns a port on the loopback interface that was free a moment ago.
pub fn free_port() -> Result<String> {
    Ok(std::net::TcpListener::bind("127.0.0.1:0")?
        .local_addr()?
        .port()
        .to_string())
}
