//! Three processes undergo rolling restarts, are killed or are paused, while a fourth node calls them.

use std::process::Stdio;
use std::time::Duration;

use starlings::actors::CallError;
use starlings::prelude::*;
use starlings::{Pick, until};
use starlings_fixtures::{DEADLINE, send_signal};
use starlings_processes::shop::{COOKIE, Clerk, ClerkMethods as _};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval};

struct Shop {
    process: Child,
    name: String,
    address: String,
}

impl Shop {
    /// Starts a shop, and returns once the client sees its clerk.
    async fn start(name: &str, client: &Node, others: &[Self]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_shop-node"));
        command.args([name, client.name().as_str(), &client.address().unwrap()]);
        command.args(others.iter().flat_map(|other| [&other.name, &other.address]));
        let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let address = lines.next_line().await.unwrap().unwrap();
        let is_seen = async || client.groups().snapshot("clerks").len() == others.len() + 1;
        until(DEADLINE, is_seen).await.unwrap();
        Self { process, name: name.to_owned(), address }
    }

    fn signal(&self, signal: &str) {
        send_signal(self.process.id().unwrap(), signal);
    }
}

async fn client() -> Node {
    let builder = Node::builder("client@localhost").cookie(COOKIE).port_mapper(None);
    builder.listen("127.0.0.1:0").start().await.unwrap()
}

/// Makes one call, to the group or to the singleton. Some calls last longer than it takes peers to learn that a node is
/// leaving.
async fn order(client: Node, number: u64) -> Result<(), (CallError, Instant)> {
    let answer = if number.is_multiple_of(2) {
        let clerk = client.groups().pick_as::<Clerk>("clerks", Pick::RoundRobin).unwrap();
        clerk.serve(number, Duration::from_millis(number * 37 % 500)).await
    } else {
        let serve = |head: &Pid<Clerk>| head.serve(number, Duration::from_millis(20));
        client.names().via::<Clerk>("head").call(serve).await
    };
    answer.map(|answer| assert_eq!(answer, number)).map_err(|error| (error, Instant::now()))
}

/// Runs 2 rolling restarts (20 with `STARLINGS_TEST_MANY`) under 500 calls per second. Returns each error with the node
/// that was last signalled before it.
async fn roll(signal: &str) -> Vec<(CallError, String)> {
    let rounds = if std::env::var_os("STARLINGS_TEST_MANY").is_some() { 20 } else { 2 };
    let (client, mut shops, mut signals) = (client().await, Vec::new(), Vec::new());
    for name in ["a@localhost", "b@localhost", "c@localhost"] {
        shops.push(Shop::start(name, &client, &shops).await);
    }
    let restarts = async {
        for _ in 0..3 * rounds {
            let newest = client.connected_instance(&shops[2].name.parse().unwrap()).unwrap();
            let clerk = client.groups().snapshot("clerks").on(&newest).get(0).unwrap();
            let has_load = async || client.pid::<Clerk>(&clerk).begun().await.unwrap() > 30;
            until(DEADLINE, has_load).await.unwrap();
            until(DEADLINE, async || client.names().whereis("head").is_some()).await.unwrap();
            let mut shop = shops.remove(0);
            signals.push((Instant::now(), shop.name.clone()));
            shop.signal(signal);
            assert_eq!(shop.process.wait().await.unwrap().success(), signal == "-TERM");
            until(DEADLINE, async || client.nodes().len() == 2).await.unwrap();
            shops.push(Shop::start(&shop.name, &client, &shops).await);
        }
    };
    let (mut calls, mut ticks) = (JoinSet::new(), interval(Duration::from_millis(2)));
    let load = async {
        for number in 0..u64::MAX {
            ticks.tick().await;
            calls.spawn(order(client.clone(), number));
        }
    };
    tokio::select! {
        () = restarts => {}
        () = load => {}
    }
    let (len, answers) = (calls.len(), calls.join_all().await);
    let last = |at| signals.iter().rfind(|(sent, _)| *sent <= at).unwrap().1.clone();
    let failed = answers.into_iter().filter_map(Result::err);
    let failed: Vec<_> = failed.map(|(error, at)| (error, last(at))).collect();
    println!("{signal}: {} restarts, {len} calls, {} failed", signals.len(), failed.len());
    failed
}

// promise: shutdown.drain
#[tokio::test(flavor = "multi_thread")]
async fn no_call_fails_during_a_rolling_restart() {
    assert_eq!(roll("-TERM").await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_calls_to_a_node_that_is_killed_fail() {
    let failed = roll("-KILL").await;
    assert_ne!(failed, []);
    for (error, killed) in failed {
        assert_eq!(error, CallError::NoConnection(killed.parse().unwrap()));
    }
}

/// Sequence: casts and calls with a long timeout wait in the mailbox and the socket of a paused process, until its peer
/// declares it down.
// promise: node.suspended: If a node's process is suspended for so long that a peer declares it lost, the node
// discards, when it resumes, the messages and calls that this peer sent during the suspension.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_suspended_past_its_silence_carries_out_nothing_that_came_meanwhile() {
    let client = client().await;
    let shop = Shop::start("a@localhost", &client, &[]).await;
    let clerk = client.groups().pick_as::<Clerk>("clerks", Pick::RoundRobin).unwrap();
    clerk.rest(Duration::from_secs(3)).unwrap();
    let _in_the_mailbox = clerk.serve(0, Duration::ZERO).timeout(DEADLINE).send();
    // A lookup travels behind those messages, whereas a report would overtake them.
    client.on(clerk.any().node()).whereis("starlings.node").await.unwrap();
    shop.signal("-STOP");
    let stands = async || clerk.begun().timeout(Duration::from_millis(500)).await.is_err();
    until(DEADLINE, stands).await.unwrap();
    (0..100).for_each(|_| clerk.note().unwrap());
    let lost = clerk.serve(1, Duration::ZERO).timeout(DEADLINE).await;
    assert_eq!(lost, Err(CallError::NoConnection(clerk.any().node().clone())));
    shop.signal("-CONT");
    until(DEADLINE, async || clerk.begun().await.is_ok()).await.unwrap();
    assert_eq!(clerk.begun().await, Ok(0));
}
