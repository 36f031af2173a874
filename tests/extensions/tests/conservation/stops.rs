//! Conservation in a planned stop: it finishes the accepted work and then ends, or else it ends by its deadline and counts
//! the messages that it drops.
//!
//! A [`Case`] puts a [`Load`] on a pipeline whose stages reach each other by one kind of address, and performs a
//! [`Stop`]. Each seed tries finite work at every address, and each other load at one address, so seven consecutive seeds
//! cover all combinations. The seed also chooses the start order, and what the stages do besides their work.
//! When a node drains, a `bystander` may run beside the pipeline.

mod bystander;
mod case;
mod pipeline;
mod stage;
mod verdict;

use starlings::NodeBuilder;
use starlings_conservation::{Address, Clock, Nodes, start_over_tcp};
use starlings_fixtures::world::plain;
use starlings_runner::Runner;
use starlings_testing::World;

use self::case::{Case, Load, Stop};
use self::stage::{Shared, Wiring};

#[test]
fn work_is_conserved_when_an_actor_is_drained() {
    simulate(Stop::Actor);
}

#[test]
fn work_is_conserved_when_an_owner_is_drained() {
    simulate(Stop::Owner);
}

#[test]
fn work_is_conserved_when_an_owner_crashes() {
    simulate(Stop::CrashOfOwner);
}

#[test]
fn work_is_conserved_when_a_keyed_owner_is_idle() {
    simulate(Stop::IdleOwner);
}

#[test]
fn work_is_conserved_when_a_keyed_owner_passivates_itself() {
    simulate(Stop::PassivationOfOwner);
}

#[test]
fn work_is_conserved_when_the_supervisor_of_an_owner_stops() {
    simulate(Stop::SupervisorOfOwner);
}

#[test]
fn work_is_conserved_when_a_supervisor_stops() {
    simulate(Stop::Supervisor);
}

#[test]
fn work_is_conserved_when_a_node_stops_without_a_drain() {
    simulate(Stop::NodeWithoutDrain);
}

#[test]
fn work_is_conserved_when_a_node_drains() {
    simulate(Stop::Node);
}

#[test]
fn work_is_conserved_when_a_service_stops() {
    simulate(Stop::Service);
}

#[test]
fn the_endless_streams_of_remote_children_share_the_time_of_their_unit() {
    World::seeds(1).allow_nondeterminism().run(async |world| {
        let case =
            Case::new(Stop::Owner, Address::PlacedChild, Load::EndlessStreams, Clock::Virtual, 17);
        Ok(run_in_world(&world, case).await?)
    });
}

#[test]
fn a_unit_waits_for_restarts_at_any_depth_and_for_the_tasks_of_remote_children() {
    let case = |stop, address, load| Case::new(stop, address, load, Clock::Virtual, 1);
    for case in [
        case(Stop::CrashOfOwner, Address::OwnedChild, Load::Restart),
        case(Stop::CrashOfOwner, Address::Child, Load::Restart),
        Case { has_request: true, ..case(Stop::IdleOwner, Address::PlacedChild, Load::Finite) },
    ] {
        World::seeds(1)
            .allow_nondeterminism()
            .run(async |world| Ok(run_in_world(&world, case).await?));
    }
}

#[test]
fn a_bystander_does_not_suffer_from_the_long_drain_of_its_node() {
    for load in [Load::Finite, Load::EndlessMessages, Load::HangingHandler] {
        for address in [Address::LocalName, Address::Key, Address::OwnedChild] {
            let case = Case::new(Stop::Service, address, load, Clock::Virtual, 1);
            let case = Case { has_bystander: true, ..case };
            World::seeds(1)
                .allow_nondeterminism()
                .run(async |world| Ok(run_in_world(&world, case).await?));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "real time"]
async fn work_is_conserved_in_stops_on_four_threads_over_tcp() {
    let mut failures = Vec::new();
    for stop in [Stop::Owner, Stop::PassivationOfOwner, Stop::Node] {
        for address in stop.addresses() {
            let case = Case::new(stop, address, Load::Finite, Clock::Real, 1);
            let shared = Shared::new(case);
            let nodes =
                start_over_tcp(case.node_names(), &|builder| shared.configure(builder)).await;
            failures.extend(pipeline::run(&nodes, &shared).await.err());
            for node in &nodes.0 {
                node.shutdown().await;
            }
        }
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

/// Runs each case of a stop in a world of its own, and reports the first seed that fails for each.
fn simulate(stop: Stop) {
    let addresses = stop.addresses();
    let mut loads = vec![Load::Finite; addresses.len()];
    loads.extend(stop.other_loads());

    let mut failures = Vec::new();
    for (turn, load) in loads.into_iter().enumerate() {
        let outcome = World::seeds(1).allow_nondeterminism().try_run(async |world| {
            let turn = turn + world.seed() as usize + stop as usize;
            let address = addresses[turn % addresses.len()];
            let case = Case::new(stop, address, load, Clock::Virtual, world.seed());
            Ok(run_in_world(&world, case).await?)
        });
        failures.extend(outcome.err().map(|failure| failure.to_string()));
    }
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

async fn run_in_world(world: &World, case: Case) -> Result<(), String> {
    let shared = Shared::new(case);
    let provided = shared.clone();
    let startup = async move |builder: NodeBuilder| {
        let builder = provided.configure(builder);
        if case.stop == Stop::Service {
            Ok(Runner::new("pipeline").start_on(builder).await?)
        } else {
            plain(builder).await
        }
    };
    let nodes = Nodes(world.start_all(case.node_names(), startup).await.unwrap());
    let outcome = pipeline::run(&nodes, &shared).await;

    // The addresses and the nodes refer to each other, so a run of many seeds would keep them all.
    *shared.wiring.lock() = Wiring::default();
    outcome
}
