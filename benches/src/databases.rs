//! The command `databases`: saves and locks beside `pgbench` and `redis-benchmark`, which run the same statements and scripts,
//! and the memory of a node whose database has many states.
//!
//! Starlings and `pgbench` each have 8 connections to PostgreSQL. Starlings sends all commands to Redis over one
//! connection, whereas `redis-benchmark` has 64, and needs an extra command in each script to count. A ratio is the
//! median of the rounds' ratios, and the times exclude opening the connections and starting the actors.

use std::process::Command;
use std::time::{Duration, Instant};

use starlings::prelude::*;
use starlings::store::Store;
use starlings_postgres::Postgres;
use starlings_redis::Redis;
use starlings_redis::internal::{LOCKS_LUA, STATES_LUA};
use tokio::task::JoinSet;

use crate::child::{self, Result, check, payload, rate};
use crate::folder::Folder;
use crate::jobs::median;
use crate::servers::{PostgresServer, RedisServer, output_of};
use crate::subjects::resident_bytes;

const ROUNDS: usize = 7;
const SECONDS: u64 = 3;

/// The callers of Starlings, and the connections of `redis-benchmark`. Starlings and `pgbench` have 8 connections.
const CALLERS: u64 = 64;

const ACTIVE_STATES: u64 = 10_000;
const ALL_STATES: u64 = 5_000_000;

const PG_SETUP: &str = "
    insert into starlings.states select 'pgbench', int4send(client), 1, 0 from generate_series(0, 7) client
    on conflict (kind, key) do update set number = 0;
    insert into starlings.sessions values (1, 'pgbench', 'infinity') on conflict do nothing";

const PG_SAVE: &str = r"\set number :number + 1
    select starlings.write_state(case when set_config('starlings.client', '6', true) <> '' then bytea 'pgbench' end,
        int4send(:client_id), 1, :number, 'save', 0, :value, '{}', null)";

const PG_LOCK: &str = r"\set number :number + 1
    \set claim :number * 8 + :client_id
    select outcome, token_epoch, token_version, (taken).* from starlings.acquire(1, :claim, '0', array[int4send(:client_id)], :value);
    select starlings.release(1, :claim);";

struct Saver(Vec<u8>);

#[actor(name = "bench.saver")]
impl Saver {
    async fn init(cx: &mut Cx<Self>) -> std::result::Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or_else(|| payload(64))))
    }

    #[call]
    async fn save(&self, cx: &mut Cx<Self>) -> bool {
        cx.save(&self.0).await.is_ok()
    }
}

#[derive(Clone, Copy)]
enum Operation {
    Save,
    /// Acquires a lock that is free, and releases it.
    Lock,
}

pub fn run() -> Result<()> {
    let folder = Folder::create()?;
    println!(
        "{:22} {:>10} {:>10}  ratio  lowest and highest",
        "per second", "Starlings", "tool"
    );
    let server = PostgresServer::start(folder.path())?;
    let pg = || Postgres::new(&server.url());
    let migrated = pg()?;
    child::run(async move { Ok(migrated.migrate().await?) })?;
    for (name, operation, script) in [
        ("PostgreSQL, saves", Operation::Save, PG_SAVE),
        ("PostgreSQL, locks", Operation::Lock, PG_LOCK),
    ] {
        let options = format!(
            "-M extended -c 8 -T {SECONDS} -D number=0 -D value={}",
            "x".repeat(64)
        );
        compare(
            name,
            || own_rate(pg()?, operation),
            || {
                server
                    .sql(PG_SETUP)
                    .and_then(|_| server.scripts_per_s(script, &options))
            },
        )?;
    }
    let redis = RedisServer::start(folder.path())?;
    let own = |operation| own_rate(Redis::new(&redis.url())?, operation);
    compare(
        "Redis, saves",
        || own(Operation::Save),
        || redis_saves(&redis),
    )?;
    compare(
        "Redis, locks",
        || own(Operation::Lock),
        || redis_locks(&redis),
    )?;

    let memory =
        || output_of(Command::new(std::env::current_exe()?).args(["active-states", &server.url()]));
    server.sql("truncate starlings.states")?;
    memory()?;
    print!("{ACTIVE_STATES} states in all: {}", memory()?);
    server.sql(&format!(
        "insert into starlings.states select kind, convert_to(key::text, 'UTF8'), 0, 0, form, value
        from (select kind, form, value from starlings.states limit 1) one, generate_series({ACTIVE_STATES}, {ALL_STATES} - 1) key"
    ))?;
    check(
        "the number of states",
        server
            .sql("select count(value) from starlings.states")?
            .trim()
            .parse()?,
        ALL_STATES,
    )?;
    print!("{ALL_STATES} states in all: {}", memory()?);
    Ok(())
}

fn compare(
    name: &str,
    own: impl Fn() -> Result<f64>,
    tool: impl Fn() -> Result<f64>,
) -> Result<()> {
    let mut own_rates = Vec::new();
    let mut tool_rates = Vec::new();
    for round in 0..ROUNDS {
        // The subjects alternate at running first.
        if round % 2 == 1 {
            tool_rates.push(tool()?);
        }
        own_rates.push(own()?);
        if round % 2 == 0 {
            tool_rates.push(tool()?);
        }
    }
    let ratios: Vec<_> = own_rates
        .iter()
        .zip(&tool_rates)
        .map(|(own, tool)| own / tool)
        .collect();
    let lowest = ratios.iter().copied().fold(f64::INFINITY, f64::min);
    let highest = ratios.iter().copied().fold(0.0, f64::max);
    let [own, tool, ratio] =
        [own_rates, tool_rates, ratios].map(|it| median(it).unwrap_or_default());
    println!("{name:22} {own:10.0} {tool:10.0}  {ratio:5.2}  {lowest:.2} {highest:.2}");
    Ok(())
}

async fn start(store: impl Store) -> Result<Node> {
    let node = Node::builder("bench@localhost")
        .store(store)
        .start()
        .await?;
    node.tables().ready().await?;
    Supervisor::one_for_one()
        .child(Keyed::<Saver>::by(|_| ()).into_child("savers"))
        .start(&node)
        .await?;
    Ok(node)
}

async fn perform(node: &Node, operation: Operation, key: u64) -> Result<()> {
    match operation {
        Operation::Save => check(
            "a save",
            node.keyed::<Saver>("savers")
                .get(key.to_string())
                .save()
                .await?,
            true,
        ),
        Operation::Lock => Ok(node.lock([key.to_string()]).await?.unlock().await?),
    }
}

fn own_rate(store: impl Store, operation: Operation) -> Result<f64> {
    child::run(async move {
        let node = start(store).await?;
        // Like `pgbench`, this does not time the opening of connections. It also starts the actors, and waits until a new
        // Redis grants locks.
        let first_operations = (0..CALLERS).map(|key| {
            let node = node.clone();
            async move { perform(&node, operation, key).await }
        });
        JoinSet::from_iter(first_operations)
            .join_all()
            .await
            .into_iter()
            .collect::<Result<()>>()?;
        let began = Instant::now();
        let mut callers = JoinSet::new();
        for key in 0..CALLERS {
            let node = node.clone();
            callers.spawn(async move {
                let mut count = 0;
                while began.elapsed() < Duration::from_secs(SECONDS) {
                    perform(&node, operation, key).await?;
                    count += 1;
                }
                Result::Ok(count)
            });
        }
        let per_s = rate(
            callers.join_all().await.into_iter().sum::<Result<u64>>()?,
            began,
        );
        node.shutdown().await;
        Ok(per_s)
    })
}

/// Starts keyed actors that load and save their states, and prints the memory of this process.
pub fn active_states(url: &str) -> Result<()> {
    let pg = Postgres::new(url)?;
    child::run(async move {
        let node = start(pg).await?;
        for key in 0..ACTIVE_STATES {
            perform(&node, Operation::Save, key).await?;
        }
        println!(
            "{:.1} MB of memory with {ACTIVE_STATES} running actors",
            resident_bytes()? as f64 / 1e6
        );
        Ok(())
    })
}

/// `redis-benchmark` cannot count, so a prefix of the script puts a counter into its arguments.
fn redis_rate(redis: &RedisServer, prefix: &str, script: &str, arguments: &[&str]) -> Result<f64> {
    let script = format!("local n = redis.call('INCR', 'counter')\n{prefix}\n{script}");
    let hash = redis.run("redis-cli", &["script", "load", &script])?;
    redis.run("redis-cli", &["set", "counter", "0"])?;
    let options = [
        "--csv",
        "-c",
        &CALLERS.to_string(),
        "-n",
        "30000",
        "evalsha",
        hash.trim(),
        "0",
    ];
    let output = redis.run("redis-benchmark", &[&options, arguments].concat())?;
    let figure = output
        .lines()
        .last()
        .and_then(|line| line.split('"').nth(3));
    Ok(figure
        .ok_or("redis-benchmark has printed no rate")?
        .parse()?)
}

fn redis_saves(redis: &RedisServer) -> Result<f64> {
    redis.run(
        "redis-cli",
        &[
            "hset",
            "starlings:state:4:tool:key",
            "owner",
            "1",
            "number",
            "0",
        ],
    )?;
    let arguments = [
        "write",
        "tool",
        "key",
        "1",
        "number",
        "save",
        "0",
        &"x".repeat(64),
        "",
    ];
    redis_rate(redis, "ARGV[5] = tostring(n)", STATES_LUA, &arguments)
}

fn redis_locks(redis: &RedisServer) -> Result<f64> {
    redis.run("redis-cli", &["zadd", "starlings:sessions", "1e15", "1"])?;
    let run_id = redis.run("redis-cli", &["hget", "starlings:meta", "run_id"])?;
    let prefix = "ARGV[4] = tostring(n) ARGV[6] = tostring(n)";
    let rate_of = |operation| {
        redis_rate(
            redis,
            prefix,
            LOCKS_LUA,
            &[
                operation,
                run_id.trim(),
                "1",
                "claim",
                "holder",
                "key",
                "",
                "",
                "",
            ],
        )
    };
    let acquisitions = rate_of("acquire")?;
    check(
        "the number of locks",
        redis.run("redis-cli", &["hlen", "starlings:locks"])?.trim(),
        "30000",
    )?;
    Ok(1.0 / (1.0 / acquisitions + 1.0 / rate_of("release")?))
}
