//! Clients on all nodes start, change and stop residents, while the seed chooses one fault after another.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::*;

/// A resident with this plan ends only if it is stopped.
const ENDLESS: Plan = Plan::Play(0);

/// The residents whose scores the clients change.
const SCORED: Range<u32> = 0..10;

/// What a client adds if it may be on the smaller side. The other clients add 1, and never reach this sum.
const NOISE: u32 = 10_000;

/// What the clients were told.
#[derive(Default)]
struct Ledger {
    /// The acknowledged residents for which no stop was requested.
    started: BTreeSet<String>,
    /// Those whose stop some host may not know of yet.
    stopped: BTreeSet<String>,
    /// The other stopped residents, with the number of instances that each has had.
    gone: BTreeMap<String, usize>,
    confirmed_changes: usize,
    /// The smaller side of a fault, until the conflicts after it are settled.
    absent: Vec<NodeId>,
    is_closed: bool,
}

type SharedLedger = Rc<RefCell<Ledger>>;

impl Ledger {
    /// Records that no further instance of a resident may start.
    fn mark_gone(&mut self, id: String) {
        let instances = count(|instance| instance.id == id);
        self.gone.insert(id, instances);
    }
}

fn any_node(world: &World) -> Node {
    let mut nodes = world.nodes();
    nodes.swap_remove(world.random(0..nodes.len()))
}

async fn wait_at_most(world: &World, most_ms: u64) {
    sleep(Duration::from_millis(world.random(0..most_ms))).await;
}

/// Starts one resident, and perhaps stops it later through another node.
async fn play(world: World, ledger: SharedLedger, id: String) {
    let is_endless = world.random(0..2) == 0;
    let time = Duration::from_millis(world.random(0..8000));
    let plan = if is_endless { ENDLESS } else { Plan::FinishAfter(time) };

    let node = any_node(&world);
    let (kind, key) = (matches(&node), id.clone());
    if world.on(&node, async move { kind.start(&key, plan).await }).await != Some(Ok(())) {
        return;
    }
    if !is_endless {
        ledger.borrow_mut().started.insert(id);
        return;
    }

    sleep(time).await;
    let node = any_node(&world);
    let (kind, key) = (matches(&node), id.clone());
    let stop = async move {
        // The stop races with a checkpoint, or with its refusal.
        let resident = kind.get(&key);
        tokio::join!(biased; async { resident.add_safely(1).await }, kind.stop(&key)).1
    };
    if let Some(Ok(_)) = world.on(&node, stop).await {
        let mut ledger = ledger.borrow_mut();
        if ledger.absent.is_empty() {
            ledger.mark_gone(id);
        } else {
            ledger.stopped.insert(id);
        }
    }
}

async fn keep_playing(world: World, ledger: SharedLedger) {
    for number in (SCORED.end..).take_while(|_| !ledger.borrow().is_closed) {
        world.spawn(play(world.clone(), Rc::clone(&ledger), id(number)));
        wait_at_most(&world, 1000).await;
    }
}

/// Changes a score through a node that is always on the larger side. Returns the last confirmed score.
async fn keep_scoring(world: World, ledger: SharedLedger, web: Node, number: u32) -> u32 {
    let mut confirmed = 0;
    while !ledger.borrow().is_closed {
        // After a short fault, this node may reach a host that the others have given up.
        if let Ok(Ok(Confirmed { score, host })) = get(&web, number).add_safely(1).await
            && !ledger.borrow().absent.contains(&host)
        {
            assert!(score % NOISE > confirmed, "m{number} has gone from {confirmed} to {score}");
            confirmed = score % NOISE;
            ledger.borrow_mut().confirmed_changes += 1;
        }

        // Some scores rest throughout a fault.
        wait_at_most(&world, if number.is_multiple_of(3) { 30_000 } else { 2000 }).await;
    }
    confirmed
}

/// Changes the scores through all nodes, so that the smaller side has checkpoints of its own.
async fn keep_making_noise(world: World, ledger: SharedLedger) {
    while !ledger.borrow().is_closed {
        let node = any_node(&world);
        let resident = get(&node, world.random(SCORED));
        world.spawn(world.on(&node, async move { resident.add_safely(NOISE).await }));
        wait_at_most(&world, 1000).await;
    }
}

/// Gives each link a speed of its own.
fn delay_unevenly(world: &World) {
    let nodes = world.nodes();
    for (index, one) in nodes.iter().enumerate() {
        for other in &nodes[..index] {
            let most = Duration::from_millis([2, 10, 40, 120][world.random(0..4)]);
            world.delay(one, other, most / 8..=most);
        }
    }
}

/// Pauses or cuts off less than half of the hosts for a while.
async fn split(world: &World, hosts: &[Node], web: &Node, ledger: &SharedLedger) {
    let (absent, staying) = hosts.split_at(world.random(1..=hosts.len() / 2));
    ledger.borrow_mut().absent = absent.iter().map(|host| host.name().clone()).collect();

    if world.random(0..2) == 0 {
        absent.iter().for_each(|host| world.pause(host));
        wait_at_most(world, 25_000).await;
        absent.iter().for_each(|host| world.resume(host));
    } else {
        let staying: Vec<_> = staying.iter().chain([web]).collect();
        world.partition(&Vec::from_iter(absent), &staying);
        wait_at_most(world, 25_000).await;
        world.heal();
        delay_unevenly(world);
    }
}

async fn inject_fault(
    world: &World,
    hosts: &mut [Node],
    web: &Node,
    ledger: &SharedLedger,
) -> Fallible {
    hosts.rotate_left(world.random(0..hosts.len()));
    match world.random(0..5) {
        0 => {
            kill(world, &hosts[0]);
            wait(world.random(0..5)).await;
            hosts[0] = world.restart(&hosts[0]).await?;
        }
        1 => {
            for host in hosts {
                host.shutdown().await;
                *host = world.restart(host).await?;
            }
        }
        _ => split(world, hosts, web, ledger).await,
    }
    wait(20).await;

    let stopped = std::mem::take(&mut ledger.borrow_mut().stopped);
    stopped.into_iter().for_each(|id| ledger.borrow_mut().mark_gone(id));
    ledger.borrow_mut().absent.clear();

    // The next fault may come before, during or after the rebalancing.
    if world.random(0..2) == 0 {
        wait_at_most(world, 45_000).await;
    }
    Ok(())
}

async fn assert_ends(web: &Node, Ledger { started, gone, .. }: Ledger) -> Fallible {
    let listed = matches(web).list().await?;
    assert!(started.len() > 20 && gone.len() > 20);
    for id in &started {
        assert!(count(|instance| instance.id == *id && instance.has_finished) > 0, "{id} is lost");
    }
    for (id, instances) in &gone {
        assert_eq!(count(|instance| instance.id == *id), *instances, "{id} has run again");
    }
    for id in started.iter().chain(gone.keys()) {
        assert!(!listed.contains(id), "{id} is still listed");
    }
    for id in &listed {
        assert_eq!(count(|instance| instance.id == *id && instance.is_alive), 1, "{id}");
    }
    assert_eq!(alive(), listed.len(), "a resident that is not listed still runs");
    Ok(())
}

async fn run(world: World, has_checkpoints: bool) -> Fallible {
    LOG.take();
    let keyed =
        if has_checkpoints { declared().shards(16).checkpoints::<u32>() } else { declared() };
    let names = &["a", "b", "c", "d", "e"][..if world.seed().is_multiple_of(2) { 5 } else { 3 }];
    let startup = async move |builder| host_of(builder, keyed.clone()).await;
    let mut hosts = world.start_all(names, startup).await?;
    let [web] = world.start(["web"], client).await?;
    wait(15).await;
    delay_unevenly(&world);

    let ledger = SharedLedger::default();
    let players = world.spawn(keep_playing(world.clone(), Rc::clone(&ledger)));
    let mut scorers = Vec::new();
    if has_checkpoints {
        start_all(&web, SCORED).await?;
        world.spawn(keep_making_noise(world.clone(), Rc::clone(&ledger)));
        let score = |number| keep_scoring(world.clone(), Rc::clone(&ledger), web.clone(), number);
        scorers.extend(SCORED.map(|number| world.spawn(score(number))));
    }

    wait(5).await;
    for _ in 0..4 {
        inject_fault(&world, &mut hosts, &web, &ledger).await?;
    }
    ledger.borrow_mut().is_closed = true;
    players.await?;
    wait(90).await;

    for (number, scorer) in SCORED.zip(scorers) {
        let (_, score) = get(&web, number).read().await?;
        assert!(score % NOISE >= scorer.await?, "m{number} has lost its last change");
    }
    assert_eq!(ledger.borrow().confirmed_changes > 200, has_checkpoints);
    assert_ends(&web, ledger.take()).await
}

// promise: residents.run
// promise: residents.stop
#[test]
#[ignore = "slow"]
fn acknowledged_residents_finish_and_stopped_ones_stay_stopped() {
    World::seeds(1).run(async |world| run(world, false).await);
}

#[test]
#[ignore = "very slow"]
fn acknowledged_residents_finish_and_stopped_ones_stay_stopped_in_many_runs() {
    seeds(if cfg!(starlings_long) { 12 } else { 6 }).run(async |world| run(world, false).await);
}

// promise: residents.checkpoint
#[test]
#[ignore = "slow"]
fn changes_that_the_larger_side_has_confirmed_are_never_lost() {
    World::seeds(1).run(async |world| run(world, true).await);
}

#[test]
#[ignore = "very slow"]
fn changes_that_the_larger_side_has_confirmed_are_never_lost_in_many_runs() {
    seeds(if cfg!(starlings_long) { 24 } else { 8 }).run(async |world| run(world, true).await);
}
