//! The whole-system test: one program that uses all features together, under faults, judged from its clients' side.
//!
//! A seed draws a [`Plan`](plan::Plan): the size of the cluster, its settings and its load. Clients then run on all nodes
//! while faults happen. When the faults have stopped, the answers that the clients got are compared with what the cluster
//! holds. The comparison is repeated after a restart of all nodes.
//!
//! The test finds the bugs between protocols, and in the files and handles that the protocols' own simulations leave out.
//! To add a feature, start it in `company.rs`, add an `Action` for its requests to `load.rs`, and call its check from
//! `main.rs`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod accounts;
mod bank;
mod cached;
mod company;
mod counters;
mod deliveries;
mod faults;
mod history;
mod jobs;
mod load;
mod locks;
mod losses;
mod payments;
mod plan;
mod services;
mod topics;

use std::cell::Cell;
use std::error::Error;
use std::time::Duration;

use company::Company;
use faults::Faults;
use history::History;
use plan::Plan;
use starlings::Node;
use starlings_testing::World;
use tokio::time::sleep;

type Fallible<T> = Result<T, Box<dyn Error>>;

/// The number of seeds in a long run. The first runs twice, to check that it repeats.
const SEEDS: u64 = 2;

/// The number of small seeds. Each takes about a minute in a debug build.
#[cfg(starlings_long)]
const SMALL_SEEDS: usize = 5;

/// How many of those the first test runs. In a long run, a second test runs the rest in parallel.
const FIRST_SEEDS: usize = 1;

/// How long the cluster may take to recover once the faults have stopped.
const RECOVERY: Duration = Duration::from_secs(60);

#[test]
fn the_guarantees_hold_under_faults() {
    let _log = log_to_test_output();
    let is_chosen = |name| std::env::var_os(name).is_some();
    if cfg!(starlings_long) || is_chosen("STARLINGS_SEED") || is_chosen("STARLINGS_SEEDS") {
        return World::seeds(SEEDS).run(run);
    }
    run_small_seeds(0..FIRST_SEEDS);
}

#[cfg(starlings_long)]
#[test]
fn the_guarantees_hold_with_more_seeds() {
    let _log = log_to_test_output();
    run_small_seeds(FIRST_SEEDS..SMALL_SEEDS);
}

fn log_to_test_output() -> tracing::subscriber::DefaultGuard {
    let filter = tracing_subscriber::EnvFilter::builder()
        .parse_lossy(std::env::var("RUST_LOG").unwrap_or_default());
    let log = tracing_subscriber::fmt().with_env_filter(filter).without_time().with_test_writer();
    tracing::subscriber::set_default(log.finish())
}

/// Runs the small seeds that have these positions among all small seeds.
fn run_small_seeds(positions: std::ops::Range<usize>) {
    let small = (0..).filter(|seed| plan_of(*seed).is_small());
    for seed in small.take(positions.end).skip(positions.start) {
        World::only_seed(seed).allow_nondeterminism().run(run);
    }
}

fn plan_of(seed: u64) -> Plan {
    let plan = Cell::new(None);
    World::only_seed(seed).allow_nondeterminism().run(async |world| {
        plan.set(Some(Plan::draw(&world)));
        Ok(())
    });
    plan.get().unwrap()
}

async fn run(world: World) -> Fallible<()> {
    let plan = Plan::draw(&world);
    world.note(format_args!("{plan:?}"));
    let company = Company { plan, history: History::default() };
    company.start(&world, 0..plan.nodes).await?;
    bank::open_accounts(&world.nodes()[0]).await?;

    let load = world.spawn(load::generate(world.clone(), company.clone()));
    let casts = world.spawn(deliveries::generate(world.clone(), company.history.clone()));
    let mut faults = Faults::new(world.clone(), company.clone());
    faults.inject_for(plan.duration).await?;
    load.abort();
    casts.abort();
    faults.repair().await?;
    sleep(RECOVERY).await;

    world.note("check after the faults");
    check(&world.nodes(), &company).await?;
    faults.restart_all().await?;
    if plan.has_files {
        world.note("check after a restart of all nodes");
        let nodes = world.nodes();
        accounts::check(&nodes, &company.history).await?;
        bank::check(&nodes, &company.history).await?;
        payments::check(&nodes, &company.history).await?;
        jobs::check(&nodes, &company).await?;
    }
    println!(
        "seed {}: {} nodes on {}, {} faults, {}",
        world.seed(),
        plan.nodes,
        if plan.has_database { "a database" } else { "tables" },
        faults.count(),
        company.history.summary()
    );
    Ok(())
}

async fn check(nodes: &[Node], company: &Company) -> Fallible<()> {
    let history = &company.history;

    history.check_none_stuck(nodes)?;
    accounts::check(nodes, history).await?;
    bank::check(nodes, history).await?;
    bank::check_watchers(nodes).await?;
    payments::check(nodes, history).await?;
    counters::check(nodes, history).await?;
    jobs::check(nodes, company).await?;
    locks::check(nodes, history).await?;
    cached::check(nodes, history).await?;
    topics::check(nodes, history).await?;
    services::check(nodes).await?;
    deliveries::check(nodes, history)?;
    losses::check_between(nodes, history).await;
    Ok(())
}
