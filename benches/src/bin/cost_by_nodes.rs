//! Counts the messages and bytes that a cluster needs to form, to work and to change, by its number of nodes.
//!
//! Usage: `cost_by_nodes [FEATURES [SIZES [STEPS]]]`, each a list with commas. The default is all features and all steps but
//! `slow`, on 10 and 20 nodes. The program fails if a cost exceeds its limit, or grows faster than N^2.5.
//!
//! The nodes run in a simulated `World` with one seed, so the counts do not depend on the machine. They are totals for the
//! cluster, except `facts`, which one node holds at the end of the step. `idle` and `work` are rates for one second, and the
//! bytes of idling are subtracted from the other steps. Messages exclude heartbeats, and what a node sends while it shuts down.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::actors::HandOnError;
use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_pubsub::prelude::*;
use starlings_replication::Services;
use starlings_testing::World;
use tokio::time::sleep;

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

const FEATURES: &str = "bare,groups,singleton,cache,keyed,topics";
const STEPS: &str = "work,join,leave,kill,tenth,rolling";

/// How long a cluster is left alone after a change. It exceeds the quiet time before shards are rebalanced.
const SETTLE: Duration = Duration::from_secs(15);

/// The highest power of the number of nodes with which idling, working and joining may grow.
const EXPONENT_MAX: f64 = 2.5;

/// The size for which the manual gives figures, and which has limits of its own.
const LARGE: usize = 80;

struct Counter(u64);

#[actor(name = "cost.counter")]
impl Counter {
    fn init(_key: String, cx: &mut Cx<Self>) -> Result<Self, HandOnError> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        let _ = cx.hand_on(&self.0);
    }
}

/// Starts a node that uses one feature.
async fn startup(feature: &str, builder: NodeBuilder) -> Fallible<Node> {
    let node = builder.start().await?;
    node.ready().await;

    let me = node.name().to_string();
    match feature {
        "bare" => {}
        "groups" => {
            node.spawn::<Counter>(me.clone())
                .group("all")
                .cluster_name(&me)
                .await?;
        }
        "singleton" => {
            let child = spec::<Counter>(me).cluster_name("one");
            Supervisor::one_for_one().child(child).start(&node).await?;
        }
        "cache" => {
            let cache = node.open_cache("c").await?;
            cache.ready().await;
            cache.put(&me, &0_u64)?;
        }
        "keyed" => {
            let child = Keyed::<Counter>::by(|key| key).into_child("counters");
            Supervisor::one_for_one().child(child).start(&node).await?;
        }
        "topics" => {
            let mut events = node.topic::<u64>("t")?.subscribe()?;
            node.task(async move { while events.next().await.is_some() {} });
        }
        _ => return Err(format!("unknown feature {feature}: use {FEATURES}").into()),
    }
    Ok(node)
}

/// Performs one operation of a feature.
async fn operate(feature: &str, node: &Node, round: u64) -> Fallible {
    let me = node.name().to_string();
    match feature {
        "groups" => {
            let member = node.names().whereis(&me).ok_or("no name")?;
            node.groups().join(&format!("g{round}"), &member)?;
        }
        "singleton" => {
            node.names().get::<Counter>("one").add().await?;
        }
        "cache" => node.open_cache("c").await?.put(&me, &round)?,
        "keyed" => {
            node.keyed::<Counter>("counters")
                .get(format!("{me}{round}"))
                .add()
                .await?;
        }
        "topics" => node.topic::<u64>("t")?.publish(round)?,
        _ => {}
    }
    Ok(())
}

#[derive(Clone, Copy, Default)]
struct Cost {
    seconds: f64,
    messages: f64,
    kilobytes: f64,
    facts: f64,
    nodes: usize,
}

impl Cost {
    /// Subtracts the bytes that a cluster of this size sends anyway.
    fn without(mut self, idle: Self) -> Self {
        let pairs = |nodes: usize| (nodes * (nodes - 1)) as f64;
        let share = self.seconds / idle.seconds * pairs(self.nodes) / pairs(idle.nodes);
        self.kilobytes = (self.kilobytes - share * idle.kilobytes).max(0.0);
        self
    }

    fn per_second(mut self) -> Self {
        self.messages /= self.seconds;
        self.kilobytes /= self.seconds;
        self
    }
}

/// A cluster in which every node uses one feature, and the traffic that it has had.
struct Cluster {
    world: World,
    feature: &'static str,
    size: usize,
    /// The latest node on each machine, including those that have stopped.
    machines: BTreeMap<String, Node>,
    /// The messages that each incarnation of a node had sent when it was last asked.
    messages: BTreeMap<String, u64>,
    /// The totals at the end of the last lap.
    totals: Cost,
}

impl Cluster {
    /// Returns the costs of forming and of idling, and then those of the steps.
    async fn measure(&mut self, steps: &[&str]) -> Fallible<Vec<Cost>> {
        for number in 0..self.size {
            self.start_node(number).await?;
            sleep(Duration::from_millis(50)).await;
        }
        sleep(3 * SETTLE).await;
        let form = self.lap().await?;
        let idle = self.quietest_lap().await?;

        let mut costs = vec![form.without(idle), idle.per_second()];
        for step in steps {
            if *step == "work" {
                self.work().await?;
                costs.push(self.lap().await?.without(idle).per_second());
                sleep(SETTLE).await;
                self.lap().await?;
            } else {
                self.change(step).await?;
                sleep(SETTLE).await;
                costs.push(self.lap().await?.without(idle));
            }
        }
        Ok(costs)
    }

    async fn start_node(&self, number: usize) -> Fallible {
        let feature = self.feature;
        let startup = async move |builder| startup(feature, builder).await;
        self.world
            .start_all([format!("n{number:03}")], startup)
            .await?;
        Ok(())
    }

    /// Lets each node perform one operation a second, for ten seconds.
    async fn work(&self) -> Fallible {
        let nodes = self.world.nodes();
        for round in 0..10 {
            for node in &nodes {
                let pause = sleep(Duration::from_secs(1) / u32::try_from(self.size)?);
                operate(self.feature, node, round).await?;
                pause.await;
            }
        }
        Ok(())
    }

    async fn change(&mut self, step: &str) -> Fallible {
        let nodes = self.world.nodes();
        match step {
            "join" => self.start_node(self.size).await?,
            "leave" => nodes[1].shutdown().await,
            "kill" => {
                let singleton = nodes[0].names().whereis("one");
                let runs_singleton = |node: &&Node| {
                    singleton
                        .as_ref()
                        .is_some_and(|pid| pid.node() == node.name())
                };
                self.world
                    .kill(nodes.iter().find(runs_singleton).unwrap_or(&nodes[0]));
            }
            "tenth" => {
                for node in &nodes[..self.size / 10] {
                    self.world.kill(node);
                    sleep(Duration::from_millis(10)).await;
                }
            }
            "rolling" => {
                for node in &nodes {
                    self.read_messages(node).await?;
                    node.shutdown().await;
                    self.world.restart(node).await?;
                    sleep(Duration::from_secs(1)).await;
                }
            }
            "slow" => self.kill_while_slow(&nodes).await,
            _ => return Err(format!("unknown step {step}: use {STEPS},slow").into()),
        }
        Ok(())
    }

    /// Kills a node while messages take up to 3 s, as in an overloaded cluster.
    async fn kill_while_slow(&self, nodes: &[Node]) {
        for (index, one) in nodes.iter().enumerate() {
            for other in &nodes[..index] {
                self.world.delay(
                    one,
                    other,
                    Duration::from_millis(1500)..=Duration::from_secs(3),
                );
            }
        }

        self.world.kill(&nodes[0]);
        sleep(SETTLE).await;
        self.world.heal();
        sleep(2 * SETTLE).await;
    }

    async fn quietest_lap(&mut self) -> Fallible<Cost> {
        let mut quietest = Cost {
            kilobytes: f64::MAX,
            ..Cost::default()
        };
        for _ in 0..5 {
            sleep(Duration::from_secs(3)).await;
            let lap = self.lap().await?;
            if lap.kilobytes < quietest.kilobytes {
                quietest = lap;
            }
        }
        Ok(quietest)
    }

    /// Returns the cost since the last call.
    async fn lap(&mut self) -> Fallible<Cost> {
        let nodes = self.world.nodes();
        let mut facts = 0;
        for node in &nodes {
            self.read_messages(node).await?;
            for holding in Services::of(node).holdings() {
                facts += holding.own + holding.copied;
            }
        }

        let bytes: u64 = self
            .machines
            .values()
            .map(|node| self.world.traffic(node).bytes)
            .sum();
        let totals = Cost {
            seconds: self.world.elapsed().as_secs_f64(),
            messages: self.messages.values().sum::<u64>() as f64,
            kilobytes: bytes as f64 / 1e3,
            facts: facts as f64 / nodes.len() as f64,
            nodes: nodes.len(),
        };
        let before = std::mem::replace(&mut self.totals, totals);
        Ok(Cost {
            seconds: totals.seconds - before.seconds,
            messages: totals.messages - before.messages,
            kilobytes: totals.kilobytes - before.kilobytes,
            ..totals
        })
    }

    async fn read_messages(&mut self, node: &Node) -> Fallible {
        let lanes = node.report(node.name(), Query::new("lanes")).await?;
        let mut sent = 0;
        for cell in lanes.column("messages") {
            if let Cell::Count(count) = cell {
                sent += count;
            }
        }

        self.messages.insert(format!("{:?}", node.instance()), sent);
        self.machines.insert(node.name().to_string(), node.clone());
        Ok(())
    }
}

fn measure(feature: &'static str, size: usize, steps: &[&str]) -> Vec<Cost> {
    let costs = RefCell::default();
    World::only_seed(1)
        .allow_nondeterminism()
        .run(async |world| {
            let (machines, messages, totals) = Default::default();
            let mut cluster = Cluster {
                world,
                feature,
                size,
                machines,
                messages,
                totals,
            };
            costs.replace(cluster.measure(steps).await?);
            Ok(())
        });
    costs.into_inner()
}

/// The costs of one step of one feature, for each size.
struct Row<'a> {
    feature: &'a str,
    step: &'a str,
    sizes: &'a [usize],
    costs: Vec<Cost>,
}

impl Row<'_> {
    fn print(&self) {
        let list = |value: fn(&Cost) -> f64| {
            Vec::from_iter(self.costs.iter().map(|cost| format!("{:.0}", value(cost)))).join(" ")
        };
        let with_exponent = |value| match self.exponent(value) {
            exponent if exponent.is_finite() => format!("{} ^{exponent:.1}", list(value)),
            _ => list(value),
        };

        let messages = with_exponent(|cost| cost.messages);
        let kilobytes = with_exponent(|cost| cost.kilobytes);
        let facts = list(|cost| cost.facts);
        let Self { feature, step, .. } = self;
        println!("{feature:9} {step:7} | messages {messages} | kB {kilobytes} | facts {facts}");
    }

    /// The slope of a least-squares line through the logarithms of the sizes and of a cost.
    fn exponent(&self, value: fn(&Cost) -> f64) -> f64 {
        let logs = Vec::from_iter(self.sizes.iter().map(|size| (*size as f64).ln()));
        let mean = logs.iter().sum::<f64>() / logs.len() as f64;
        let rises = logs
            .iter()
            .zip(&self.costs)
            .map(|(log, cost)| (log - mean) * value(cost).ln());
        rises.sum::<f64>() / logs.iter().map(|log| (log - mean).powi(2)).sum::<f64>()
    }

    /// Describes a limit that this row exceeds, if there is one.
    fn excess(&self) -> Option<String> {
        let size = *self.sizes.last()?;
        let cost = self.costs.last()?;
        let pairs = size.pow(2) as f64;
        let messages_per_pair_max = if size >= LARGE { 50.0 } else { 70.0 };
        if self.step == "form" && cost.messages / pairs > messages_per_pair_max {
            return Some(format!("{:.0} N^2 messages", cost.messages / pairs));
        }

        let kilobytes_each = cost.kilobytes / size as f64;
        if self.step == "work" && size <= LARGE && kilobytes_each > 50.0 {
            return Some(format!("{kilobytes_each:.0} kB for each operation"));
        }

        // Later steps include the tails of earlier ones, and less than a few heartbeats for each pair is noise.
        if !matches!(self.step, "idle" | "work" | "join") {
            return None;
        }
        if cost.messages > pairs && self.exponent(|cost| cost.messages) > EXPONENT_MAX {
            return Some("the messages grow too fast".to_owned());
        }
        if cost.kilobytes > 0.3 * pairs && self.exponent(|cost| cost.kilobytes) > EXPONENT_MAX {
            return Some("the bytes grow too fast".to_owned());
        }
        None
    }
}

/// Returns the items of a command-line argument.
fn argument(index: usize, default: &'static str) -> Vec<&'static str> {
    let text = std::env::args()
        .nth(index)
        .map_or(default, |text| text.leak());
    text.split_terminator(',').collect()
}

fn main() -> Fallible<ExitCode> {
    let sizes: Vec<usize> = argument(2, "10,20")
        .into_iter()
        .map(str::parse)
        .collect::<Result<_, _>>()?;
    let steps = argument(3, STEPS);

    let mut excesses = Vec::new();
    for feature in argument(1, FEATURES) {
        let runs = Vec::from_iter(sizes.iter().map(|size| measure(feature, *size, &steps)));
        for (index, step) in ["form", "idle"].iter().chain(&steps).enumerate() {
            let costs = runs.iter().map(|run| run[index]).collect();
            let row = Row {
                feature,
                step,
                sizes: &sizes,
                costs,
            };
            row.print();
            excesses.extend(
                row.excess()
                    .map(|excess| format!("{feature} {step}: {excess}")),
            );
        }
    }

    if !excesses.is_empty() {
        println!("BAD: {}", excesses.join(", "));
        return Ok(ExitCode::FAILURE);
    }
    println!("ok: all costs are within their limits");
    Ok(ExitCode::SUCCESS)
}
