//! Tables on one node, and on three voters in three processes.

use std::hint::black_box;
use std::time::{Duration, Instant};

use bytes::Bytes;
use starlings::NodeBuilder;
use starlings::prelude::*;

use super::remote::builder;
use super::{PATIENCE, files, persist};
use crate::child::{self, Server, check, rate};
use crate::subjects::{READS, Subject, TABLE_RANGE, not_measured, scattered};
use crate::workload::{Bench, VALUE_BYTES};

/// The callers run on the last voter, which does not found the Raft group and so is not its leader.
pub const VOTERS: [&str; 3] = ["voter1@localhost", "voter2@localhost", "voter3@localhost"];

/// The number of rows in one transaction of `table_load`.
const LOAD_BATCH_LEN: usize = 1000;

/// A count, and a payload.
type Account = (u64, Bytes);

/// Configures the tables of a node, if it is one of the voters.
pub fn configure(name: &str, builder: NodeBuilder) -> NodeBuilder {
    match VOTERS.contains(&name) {
        true => files::configure(
            name,
            builder.tables(TablesConfig::voters(VOTERS).in_memory()),
        ),
        false => builder,
    }
}

pub fn measure(bench: Bench, count: u64) -> child::Result<f64> {
    match bench {
        Bench::TableGet | Bench::TablePut | Bench::TableLoad | Bench::TableRange => {
            child::run(alone(bench, count))
        }
        Bench::TableCommit => commit(1, count),
        Bench::TableCommit16 => commit(16, count),
        Bench::Persist => persist::measure(1, count),
        Bench::Persist1000 => persist::measure(1000, count),
        Bench::Durable1000 => persist::measure_durable(false, count),
        Bench::DurableTransfers => persist::measure_durable(true, count),
        _ => not_measured(Subject::Starlings, bench),
    }
}

async fn alone(bench: Bench, count: u64) -> child::Result<f64> {
    let node = Node::builder("bench@localhost")
        .tables(TablesConfig::alone().in_memory())
        .start()
        .await?;
    let table = node.open_table::<u64, Bytes>("rows").await?;
    let (value, start) = (Bytes::from(vec![1; VALUE_BYTES]), Instant::now());
    if bench == Bench::TableLoad {
        load(&node, &table, &value, count).await?;
    } else {
        for key in scattered(count, count) {
            table.put(&key, &value).await?;
        }
    }
    let puts = rate(count, start);
    check("the rows", table.snapshot()?.stats().rows as u64, count)?;
    let (start, mut found) = (Instant::now(), 0);
    match bench {
        Bench::TableGet => {
            for key in scattered(READS, count) {
                found += u64::from(black_box(table.get(&key)?).is_some());
            }
        }
        Bench::TableRange => {
            for key in scattered(READS / TABLE_RANGE, count - TABLE_RANGE) {
                for row in table.range(key..key + TABLE_RANGE)? {
                    found += u64::from(!black_box(row?).1.is_empty());
                }
            }
        }
        _ => return Ok(puts),
    }
    let rate = rate(READS, start);
    check("the rows that were read", found, READS)?;
    Ok(rate)
}

/// Writes the rows of `table_put` in the same order, but in transactions.
async fn load(
    node: &Node,
    table: &Table<u64, Bytes>,
    value: &Bytes,
    count: u64,
) -> child::Result<()> {
    let keys: Vec<u64> = scattered(count, count).collect();
    for batch in keys.chunks(LOAD_BATCH_LEN) {
        let written =
            node.transaction(|tx| batch.iter().try_for_each(|key| tx.put(table, key, value)));
        written.await?;
    }
    Ok(())
}

/// Each caller reads and writes a row of its own.
fn commit(callers: u64, count: u64) -> child::Result<f64> {
    let [first, second, own] = VOTERS;
    let start = |name| Server::start_self(&["serve", "starlings", name]);
    let servers = [start(first)?, start(second)?];
    child::run(async move {
        let node = builder(own).start().await?;
        for (name, server) in VOTERS.iter().zip(&servers) {
            node.connect_to(name).at(server.address()).await?;
        }
        let began = Instant::now();
        while node.tables().voters().leader.is_none() && began.elapsed() < PATIENCE {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let table = node.open_table::<u64, Account>("accounts").await?;
        for key in 0..callers {
            table.put(&key, &(0, vec![1; VALUE_BYTES].into())).await?;
        }
        let leads = node.tables().voters().leader.as_ref() == Some(node.name());
        check("whether the callers' node leads", leads, false)?;
        let start = Instant::now();
        let caller = |key| tokio::spawn(add(node.clone(), table.clone(), key, count / callers));
        for caller in (0..callers).map(caller).collect::<Vec<_>>() {
            caller.await??;
        }
        let rate = rate(count, start);
        let rows = table.fresh().await?.range(..);
        let sum = rows.map(|row| row.map(|(_, (count, _))| count));
        check("the sum", sum.sum::<Result<u64, _>>()?, count)?;
        Ok(rate)
    })
}

async fn add(node: Node, table: Table<u64, Account>, key: u64, times: u64) -> child::Result<()> {
    for _ in 0..times {
        let added = node.transaction(|tx| {
            let (count, payload) = tx.get(&table, &key)?.ok_or(Abort("no row"))?;
            tx.put(&table, &key, &(count + 1, payload))
        });
        added.await?;
    }
    Ok(())
}
