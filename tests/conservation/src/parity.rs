//! A call that waits behind a crash has the same outcome from every node, at each address that outlives its instance.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{DEADLINE, secs};
use starlings_testing::World;
use tokio::time::sleep;

use crate::addresses::{Address, Deployment, Target};
use crate::case::{Case, Clock, Nodes};
use crate::events::Event;
use crate::ledger::{Entry, Outcome, Phase};
use crate::pressure::Pressure;
use crate::senders::Kind;
use crate::worker::{ExitBy, PlannedExit, Shared, Worker};

/// Checks that the next instance gets a call that waits behind a crash.
pub fn check_call_behind_crash(addresses: &[Address]) {
    for address in addresses.iter().copied().filter(|address| !address.is_fixed()) {
        check(address, false, Ok(()));
    }
}

/// Checks that a call behind a cast fails, unless the address passes the cast on too.
pub fn check_call_behind_cast(addresses: &[Address]) {
    for address in addresses.iter().copied().filter(|address| !address.is_fixed()) {
        check(address, true, if address.passes_mailbox_on() { Ok(()) } else { Err("Down") });
    }
}

/// Queues a call from each node behind a message that crashes the worker.
fn check(address: Address, has_cast: bool, expected: Result<(), &str>) {
    World::seeds(1).allow_nondeterminism().allow_actor_panics().run(async |world| {
        let shared = Shared::default();
        let provided = shared.clone();
        let startup = async move |builder: NodeBuilder| plain(provided.configure(builder)).await;
        let nodes = Nodes(world.start_all(address.node_names(), startup).await?);
        let case = Case {
            address,
            event: Event::Crash,
            pressure: Pressure::None,
            clock: Clock::Virtual,
            seed: 0,
        };
        let deployment = Deployment::start(case, &nodes).await;
        let workers: Vec<Ref<Worker>> =
            deployment.routes.iter().map(|route| ref_of(&route.to)).collect();

        shared.is_held.send_replace(true);
        *shared.planned_exit.lock() = Some(PlannedExit { at_count: 1, by: ExitBy::Panic });
        workers[0].note(enter(&shared, &nodes), String::new())?;
        sleep(secs(2)).await;
        if has_cast {
            workers[0].note(enter(&shared, &nodes), String::new())?;
        }

        let mut calls = Vec::new();
        for (node, worker) in nodes.0.iter().zip(workers) {
            let call = worker.echo(enter(&shared, &nodes), String::new()).timeout(DEADLINE);
            calls.push(node.task(call.into_future()));
        }
        sleep(secs(2)).await;
        shared.is_held.send_replace(false);

        for (node, call) in nodes.0.iter().zip(calls) {
            let outcome = call.await?.map(drop).map_err(|error| error.kind());
            assert_eq!(outcome, expected, "{address:?} from {}", node.name());
        }
        assert!(shared.ledger.lock().entries.iter().all(|entry| entry.handled_by.len() <= 1));
        Ok(())
    });
}

fn ref_of(target: &Target) -> Ref<Worker> {
    let Target::Ref(worker) = target else { unreachable!("the address outlives its instance") };
    worker.clone()
}

/// Adds the entry in which the worker records a message, and returns its id.
fn enter(shared: &Shared, nodes: &Nodes) -> usize {
    let entries = &mut shared.ledger.lock().entries;
    entries.push(Entry {
        sender: 0,
        node: nodes.home().name().clone(),
        kind: Kind::Call,
        sent_in: Phase::Disturbed,
        timeout: DEADLINE,
        outcome: Outcome::Waiting,
        waited: Duration::ZERO,
        handled_by: Vec::new(),
    });
    entries.len() - 1
}
