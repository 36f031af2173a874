//! Measures how full the places of three workers stay, while steps of 100 ms wait for them.
//!
//! The program fails if less than nine tenths of the places' time is used.

#[path = "../child.rs"]
#[expect(dead_code, reason = "the other helpers are for throughput")]
mod child;

use std::time::{Duration, Instant};

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use tokio::time::sleep;

use child::{Result, Server};

const WORKERS: usize = 3;
const PLACES: usize = 8;
const OWNERS: usize = 10;
const STEP_TIME: Duration = Duration::from_millis(100);
const SAMPLE_TIME: Duration = Duration::from_secs(5);
const SHARE_MIN: f64 = 0.9;

#[derive(Debug)]
struct Done;

struct Step;

#[actor(name = "bench.step")]
impl Step {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.send_after(STEP_TIME, Done);
        Self
    }

    #[info]
    fn done(&self, _: Done, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
}

/// Replaces each step that has finished.
struct Owner {
    passed: u64,
}

#[actor]
impl Owner {
    async fn init(steps: usize, cx: &mut Cx<Self>) -> Result<Self> {
        for _ in 0..steps {
            add_step(cx).await?;
        }
        Ok(Self { passed: 0 })
    }

    #[call]
    fn passed(&self) -> u64 {
        self.passed
    }

    #[info]
    async fn step_exited(&mut self, step: ChildExited, cx: &mut Cx<Self>) -> Result<()> {
        self.passed += u64::from(step.reason == ExitReason::Normal);
        add_step(cx).await
    }
}

async fn add_step(cx: &mut Cx<Owner>) -> Result<()> {
    cx.child_on::<Step>(Placement::Spread, (), ChildSpec::temporary)
        .await?;
    Ok(())
}

fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [] => child::run(compare()),
        [command, name] if command == "serve" => child::run(serve(name.clone())),
        _ => Err("usage: places".into()),
    }
}

async fn compare() -> Result<()> {
    println!("| Waiting children | Steps | Share of the places in use |");
    println!("|---|---|---|");
    for waiting in [100, 10_000] {
        let rate = steps_per_second(waiting).await?;
        let share = rate * STEP_TIME.as_secs_f64() / (WORKERS * PLACES) as f64;
        println!("| {waiting} | {rate:.0}/s | {share:.2} |");
        if share < SHARE_MIN {
            return Err(format!("the share must be at least {SHARE_MIN}").into());
        }
    }
    Ok(())
}

async fn steps_per_second(waiting: usize) -> Result<f64> {
    let node = builder("owners@localhost").start().await?;
    let mut servers = Vec::new();
    for number in 0..WORKERS {
        let name = format!("worker{number}@localhost");
        let server = Server::start_self(&["serve", &name])?;
        node.connect_to(&name).at(server.address()).await?;
        servers.push(server);
    }

    let steps = (waiting + WORKERS * PLACES).div_ceil(OWNERS);
    let mut owners = Vec::new();
    for _ in 0..OWNERS {
        let spawn = node.spawn::<Owner>(steps);
        owners.push(spawn.timeout(Duration::from_secs(60)).await?);
    }

    let before = count_passed(&owners).await?;
    let start = Instant::now();
    sleep(SAMPLE_TIME).await;
    let rate = child::rate(count_passed(&owners).await? - before, start);

    node.shutdown().await;
    Ok(rate)
}

async fn count_passed(owners: &[Pid<Owner>]) -> Result<u64> {
    let mut count = 0;
    for owner in owners {
        count += owner.passed().await?;
    }
    Ok(count)
}

fn builder(name: &str) -> NodeBuilder {
    Node::builder(name).cookie("the cookie of a benchmark")
}

async fn serve(name: String) -> Result<()> {
    let builder = builder(&name).listen("127.0.0.1:0");
    let node = builder.spawnable_up_to::<Step>(PLACES).start().await?;
    child::serve_at(node.address().ok_or("the node does not listen")?).await
}
