//! Conservation of messages: while no node or connection is lost, each message is handled once and in order, or is
//! refused, or its loss is reported once.
//!
//! A [`Case`] sends every kind of message to one [`Address`], from each node that can use that address, while the actor
//! goes through an [`Event`] under some [`Pressure`]. The senders and the actor write to a ledger, which `verdict` judges.
//! The pressure changes with the seed, so three consecutive seeds cover all combinations.
//!
//! To add an address or an event, add its variant, and say in `verdict` which errors and losses it permits.
//! The module `stops` tests planned stops in the same way.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod addresses;
mod case;
mod events;
mod interface;
mod ledger;
mod parity;
mod pressure;
mod random;
mod senders;
mod stops;
mod verdict;
mod worker;

use starlings::NodeBuilder;
use starlings_fixtures::world::plain;
use starlings_fixtures::{DEADLINE, connect, ms, secs, tcp};
use starlings_testing::World;

use crate::addresses::Address;
use crate::case::{Case, Clock, Nodes};
use crate::events::Event;
use crate::pressure::Pressure;
use crate::worker::Shared;

// promise: message.full
#[test]
fn messages_are_conserved_at_a_full_mailbox() {
    simulate(Event::Nothing, &[Pressure::FullMailbox]);
}

#[test]
fn messages_are_conserved_beside_a_remote_producer() {
    simulate(Event::Nothing, &[Pressure::RemoteProducer]);
}

// promise: message.order
// promise: call.retry
#[test]
fn messages_are_conserved_on_a_busy_connection() {
    simulate(Event::Nothing, &[Pressure::BusyConnection]);
}

// promise: ref.backlog
// promise: ref.dead
// promise: message.once
#[test]
fn messages_are_conserved_in_a_crash() {
    simulate(Event::Crash, Pressure::COMMON);
}

// promise: ref.order
#[test]
fn messages_are_conserved_while_restarts_fail() {
    simulate(Event::FailingRestart, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_while_a_restart_hangs() {
    simulate(Event::HangingRestart, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_in_a_long_outage() {
    simulate(Event::LongOutage, Pressure::COMMON);
}

// promise: ref.dead
#[test]
fn messages_are_conserved_when_a_child_is_removed() {
    simulate(Event::Removal, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_when_a_supervisor_gives_up() {
    simulate(Event::GivingUp, Pressure::COMMON);
}

// promise: keyed.idle
#[test]
fn messages_are_conserved_in_a_passivation() {
    simulate(Event::Passivation, Pressure::COMMON);
}

// promise: keyed.move
#[test]
fn messages_are_conserved_in_a_move() {
    simulate(Event::Move, Pressure::COMMON);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "real time"]
async fn messages_are_conserved_on_four_threads_over_tcp() {
    let events =
        [Event::Nothing, Event::Crash, Event::FailingRestart, Event::Passivation, Event::Move];
    for event in events {
        for address in addresses_for(event) {
            for &pressure in Pressure::COMMON {
                if pressure.applies_to(address) {
                    run_over_tcp(Case { address, event, pressure, clock: Clock::Real, seed: 1 })
                        .await;
                }
            }
        }
    }
}

/// Runs an event at each address in a world of its own, and reports the first seed that fails for each.
fn simulate(event: Event, pressures: &[Pressure]) {
    let mut failures = Vec::new();
    for address in addresses_for(event) {
        let pressures: Vec<_> =
            pressures.iter().filter(|pressure| pressure.applies_to(address)).collect();
        if pressures.is_empty() {
            continue;
        }

        let runs = World::seeds(1).allow_nondeterminism().allow_actor_panics();
        let outcome = runs.try_run(async |world| {
            let seed = world.seed();
            let turn = seed as usize + address as usize + event as usize;
            let pressure = *pressures[turn % pressures.len()];
            let case = Case { address, event, pressure, clock: Clock::Virtual, seed };
            Ok(run_in_world(&world, case).await?)
        });
        failures.extend(outcome.err().map(|failure| format!("{address:?}: {failure}")));
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

fn addresses_for(event: Event) -> impl Iterator<Item = Address> {
    Address::ALL.iter().copied().filter(move |address| event.applies_to(*address))
}

async fn run_in_world(world: &World, case: Case) -> Result<(), String> {
    let shared = Shared::default();
    let provided = shared.clone();
    let startup = async move |builder: NodeBuilder| plain(provided.configure(builder)).await;
    let nodes = Nodes(world.start_all(case.address.node_names(), startup).await.unwrap());

    for peer in nodes.peers() {
        match case.pressure {
            Pressure::None | Pressure::FullMailbox => {}
            // More than a mailbox of casts is then on its way before a pause arrives.
            Pressure::RemoteProducer => world.delay(nodes.home(), peer, ms(2)..=ms(2)),
            // A simulated connection holds a fixed number of bytes, so a delay limits its rate.
            Pressure::BusyConnection => world.delay(nodes.home(), peer, ms(10)..=ms(20)),
        }
    }
    case.run(&nodes, &shared).await
}

async fn run_over_tcp(case: Case) {
    let shared = Shared::default();
    let nodes =
        start_over_tcp(case.address.node_names(), &|builder| shared.configure(builder)).await;

    if let Err(complaints) = case.run(&nodes, &shared).await {
        panic!("{complaints}");
    }
    for node in nodes.0.iter().rev() {
        node.shutdown().await;
    }
}

async fn start_over_tcp(names: &[&str], configure: &dyn Fn(NodeBuilder) -> NodeBuilder) -> Nodes {
    let mut nodes = Nodes(Vec::new());
    for name in names {
        // A loaded machine must not look like a lost connection.
        let builder = tcp::builder(&format!("{name}@localhost"))
            .heartbeat(secs(1), DEADLINE.as_secs() as u32)
            .full_mesh(false);
        let node = configure(builder).start().await.unwrap();
        for earlier in &nodes.0 {
            connect(&node, earlier).await;
        }
        nodes.0.push(node);
    }
    nodes
}
