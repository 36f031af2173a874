//! Runs the cases of some addresses, in a world or over TCP.

use starlings::NodeBuilder;
use starlings_fixtures::world::plain;
use starlings_fixtures::{DEADLINE, connect, ms, secs, tcp};
use starlings_testing::World;

use crate::addresses::Address;
use crate::case::{Case, Clock, Nodes};
use crate::events::Event;
use crate::pressure::Pressure;
use crate::worker::Shared;

/// Runs the quick events at each address, under each common pressure, in real time.
pub async fn run_all_over_tcp(addresses: &[Address]) {
    let events =
        [Event::Nothing, Event::Crash, Event::FailingRestart, Event::Passivation, Event::Move];
    for event in events {
        for address in addresses_for(event, addresses) {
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
pub fn simulate(addresses: &[Address], event: Event, pressures: &[Pressure]) {
    let mut failures = Vec::new();
    for address in addresses_for(event, addresses) {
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

fn addresses_for(event: Event, addresses: &[Address]) -> impl Iterator<Item = Address> {
    addresses.iter().copied().filter(move |address| event.applies_to(*address))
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

/// Starts connected nodes with real sockets.
pub async fn start_over_tcp(
    names: &[&str],
    configure: &dyn Fn(NodeBuilder) -> NodeBuilder,
) -> Nodes {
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
