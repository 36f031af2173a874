//! Real processes of two builds, whose orders differ in an optional field, are rolled forward and back under load.
//!
//! Each node is this test program, started again with [`NODE_VARIABLE`]. It reads the names of the nodes to send to from its
//! input, and shuts down when that ends.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;
use tokio::sync::mpsc::{self, error::TryRecvError};

type Fallible<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Holds a node's build and name, and the name and address of each of its peers.
const NODE_VARIABLE: &str = "TWO_BUILDS_NODE";

/// Begins a line that a node prints for the test.
const ANSWER: &str = "answer: ";

const NAMES: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];

/// How many rounds of requests a node completes before it confirms its targets.
const ROUNDS: u32 = 10;

macro_rules! build {
    ($module:ident { $($field:ident)? }) => {
        mod $module {
            use super::*;

            #[derive(Clone, Serialize, Deserialize)]
            struct Order {
                $($field: Option<String>,)?
                cents: u32,
            }

            fn order(cents: u32) -> Order {
                Order { $($field: Some("spring".to_owned()),)? cents }
            }

            struct Till(u32);

            #[actor(name = "it.till")]
            impl Till {
                fn init(float: Order) -> Self {
                    Self(float.cents)
                }

                #[cast]
                fn book(&mut self, sale: Order) {
                    self.0 += sale.cents;
                }

                #[call]
                fn total_with(&self, tip: Order) -> Order {
                    order(self.0 + tip.cents)
                }
            }

            pub(super) async fn start(builder: starlings::NodeBuilder) -> Fallible<Node> {
                let node = builder.spawnable::<Till>().cache("orders").start().await?;
                let tills = Keyed::<Till>::by(|_| order(0)).into_child("tills");
                Supervisor::one_for_one().child(tills).start(&node).await?;
                node.cache("orders")?.put(node.name().as_str(), &order(7))?;
                Ok(node)
            }

            pub(super) async fn send_requests(node: &Node, targets: &[String], round: u32) -> Fallible {
                for target in targets {
                    let till = node.on(&target.parse::<NodeId>()?).spawn::<Till>(order(100)).await?;
                    till.book(order(20))?;
                    assert_eq!(till.total_with(order(3)).await?.cents, 123);
                    node.kill(&till);

                    let cache = node.cache("orders")?;
                    starlings::until(DEADLINE, async || !matches!(cache.get::<Order>(target), Ok(None))).await?;
                    assert_eq!(cache.get::<Order>(target)?.map(|cached| cached.cents), Some(7));
                }

                let till = node.keyed::<Till>("tills").get((round % 16).to_string().as_str());
                assert_eq!(till.total_with(order(round)).timeout(DEADLINE).await?.cents, round);
                Ok(())
            }
        }
    };
}
build!(old {});
build!(new { coupon });

/// Is run by the next test.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_in_a_child_process() -> Fallible {
    let Ok(settings) = std::env::var(NODE_VARIABLE) else { return Ok(()) };
    let [build, name, peers @ ..] = &settings.split(' ').collect::<Vec<_>>()[..] else { panic!() };
    let mut builder = Node::builder(name).cookie("the cookie of two builds").listen("127.0.0.1:0");
    builder = builder.port_mapper(None).drain_within(DEADLINE);
    for [peer, address] in peers.as_chunks().0 {
        builder = builder.keep_connected(*peer, *address);
    }
    let is_old = *build == "old";
    let node = if is_old { old::start(builder).await? } else { new::start(builder).await? };
    starlings::until(DEADLINE, async || node.nodes().len() == peers.len() / 2).await?;
    println!("\n{ANSWER}{}", node.address().unwrap());

    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin().lines().try_for_each(|line| sender.blocking_send(line.unwrap()))
    });
    let (mut targets, mut confirm_at) = (Vec::new(), None);
    for round in 0.. {
        match lines.try_recv() {
            Ok(line) => {
                targets = line.split(' ').map(str::to_owned).collect();
                confirm_at = Some(round + ROUNDS);
            }
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => break,
        }
        if is_old {
            old::send_requests(&node, &targets, round).await?;
        } else {
            new::send_requests(&node, &targets, round).await?;
        }
        if confirm_at == Some(round) {
            println!("{ANSWER}{round}");
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }

    node.shutdown().await;
    assert_eq!(node.counters().read().refused, 0);
    Ok(())
}

#[test]
fn two_builds_roll_forward_and_back_and_no_request_fails() {
    let mut nodes = Vec::new();
    for name in NAMES {
        nodes.push(Process::start("old", name, &nodes));
    }

    for build in ["new", "old"] {
        for name in NAMES {
            send_to_each_other(&mut nodes);
            let leaving = nodes.remove(0);
            send_to_each_other(&mut nodes);
            leaving.stop();
            nodes.push(Process::start(build, name, &nodes));
        }
    }

    send_to_each_other(&mut nodes);
    while let Some(leaving) = nodes.pop() {
        send_to_each_other(&mut nodes);
        leaving.stop();
    }
}

/// Makes these nodes the only targets of their own requests, and waits until each has completed some.
fn send_to_each_other(nodes: &mut [Process]) {
    let names = nodes.iter().map(|node| node.name).collect::<Vec<_>>().join(" ");
    for node in &mut *nodes {
        writeln!(node.child.stdin.as_ref().unwrap(), "{names}").unwrap();
    }
    for node in nodes {
        node.answer();
    }
}

/// A node, which shuts down when this value is dropped and its input ends.
struct Process {
    name: &'static str,
    address: String,
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Process {
    fn start(build: &str, name: &'static str, peers: &[Self]) -> Self {
        let mut settings = vec![build, name];
        settings.extend(peers.iter().flat_map(|peer| [peer.name, &peer.address]));
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "two_builds::node_in_a_child_process", "--nocapture"]);
        command.env(NODE_VARIABLE, settings.join(" ")).stdin(Stdio::piped()).stdout(Stdio::piped());

        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let mut process = Self { name, address: String::new(), child, output };
        process.address = process.answer();
        process
    }

    fn answer(&mut self) -> String {
        let mut lines = (&mut self.output).lines();
        let answer = lines.find_map(|line| line.unwrap().strip_prefix(ANSWER).map(str::to_owned));
        answer.unwrap_or_else(|| panic!("a request of {} has failed", self.name))
    }

    fn stop(mut self) {
        // `wait` closes the input first.
        assert!(self.child.wait().unwrap().success(), "a request of {} has failed", self.name);
    }
}
