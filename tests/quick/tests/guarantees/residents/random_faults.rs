//! Clients on all nodes start and stop residents, while the seed chooses one fault after another.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::*;

/// A resident with this plan ends only if it is stopped.
const ENDLESS: Plan = Plan::Play(0);

/// What the clients were told.
#[derive(Default)]
struct Ledger {
    /// The acknowledged residents for which no stop was requested.
    started: BTreeSet<String>,
    stopped: BTreeSet<String>,
    is_closed: bool,
}

fn any_node(world: &World) -> Node {
    let mut nodes = world.nodes();
    nodes.swap_remove(world.random(0..nodes.len()))
}

/// Starts one resident, and perhaps stops it later through another node.
async fn play(world: World, ledger: Rc<RefCell<Ledger>>, id: String) {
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
    if let Some(Ok(_)) = world.on(&node, async move { kind.stop(&key).await }).await {
        ledger.borrow_mut().stopped.insert(id);
    }
}

async fn inject_fault(world: &World, hosts: &mut [Node; 3], web: &Node) -> Fallible {
    hosts.rotate_left(world.random(0..3));
    match world.random(0..3) {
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
        _ => {
            let [a, b, c] = &*hosts;
            world.partition(&[a], &[b, c, web]);
            wait(world.random(1..25)).await;
            world.heal();
        }
    }
    wait(20).await;
    Ok(())
}

async fn run(world: World) -> Fallible {
    let [a, b, c, web] = cluster(&world).await?;
    slow_down(&world, &a, [&b, &c]);
    let ledger = Rc::<RefCell<Ledger>>::default();
    let clients = world.spawn({
        let (world, ledger) = (world.clone(), Rc::clone(&ledger));
        async move {
            for number in (0..).take_while(|_| !ledger.borrow().is_closed) {
                world.spawn(play(world.clone(), Rc::clone(&ledger), id(number)));
                sleep(Duration::from_millis(world.random(0..500))).await;
            }
        }
    });

    let mut hosts = [a, b, c];
    wait(5).await;
    for _ in 0..4 {
        inject_fault(&world, &mut hosts, &web).await?;
    }
    ledger.borrow_mut().is_closed = true;
    clients.await?;
    wait(90).await;

    let listed = matches(&web).list().await?;
    let Ledger { started, stopped, .. } = ledger.take();
    assert!(started.len() > 50 && stopped.len() > 50);
    for id in &started {
        assert!(count(|instance| instance.id == *id && instance.has_finished) > 0, "{id} is lost");
    }
    for id in started.union(&stopped) {
        assert!(!listed.contains(id), "{id} is still listed");
    }
    for id in &listed {
        assert_eq!(count(|instance| instance.id == *id && instance.is_alive), 1, "{id}");
    }
    assert_eq!(alive(), listed.len(), "a resident that is not listed still runs");
    Ok(())
}

// promise: residents.run
// promise: residents.stop
#[test]
#[ignore = "slow"]
fn acknowledged_residents_finish_and_stopped_ones_stay_stopped() {
    World::seeds(1).run(run);
}

#[test]
#[ignore = "very slow"]
fn acknowledged_residents_finish_and_stopped_ones_stay_stopped_in_many_runs() {
    seeds(if cfg!(starlings_long) { 12 } else { 6 }).run(run);
}
