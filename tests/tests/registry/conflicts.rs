//! Name conflicts: two disconnected nodes each register the same name, and then connect.

use std::future::ready;
use std::sync::{Arc, Mutex};

use starlings::actors::Monitor;
use starlings::names::{Claim, NameConflict};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::start;
use starlings_fixtures::{DEADLINE, connect, on_all, paused, simulate};
use starlings_testing::World;

const NAME: &str = "leader";

/// An actor with a list of clients, which must not be lost.
struct Leader {
    clients: Vec<String>,
    conflicts: usize,
}

#[actor(name = "conflicts.leader")]
impl Leader {
    fn init(client: String) -> Self {
        Self { clients: vec![client], conflicts: 0 }
    }

    #[call]
    fn clients(&self) -> Vec<String> {
        self.clients.clone()
    }

    #[call]
    fn take_over(&mut self, clients: Vec<String>) {
        self.clients.extend(clients);
    }

    #[call]
    fn conflicts(&self) -> usize {
        self.conflicts
    }

    #[info]
    fn lost(&mut self, conflict: NameConflict) {
        assert_eq!(conflict.name.as_str(), NAME);
        self.conflicts += 1;
    }
}

/// A leader with its node.
struct Place {
    node: Node,
    leader: Pid<Leader>,
    end: Monitor,
}

async fn apart(world: &World) -> [Node; 2] {
    [start(world, "a").await, start(world, "b").await]
}

/// Connects two nodes whose leaders have each claimed the name with the options of `claim`. Returns the winner, then the
/// loser.
async fn meet(nodes: [Node; 2], claim: impl Fn(Claim) -> Claim) -> [Place; 2] {
    let mut places = Vec::new();
    for node in &nodes {
        let leader = node.spawn::<Leader>(format!("client of {}", node.name())).await.unwrap();
        claim(node.names().claim(NAME, &leader)).await.unwrap();
        places.push(Place { node: node.clone(), end: node.monitor(&leader), leader });
    }
    connect(&nodes[0], &nodes[1]).await;
    let owner = |node: &Node| node.names().whereis(NAME);
    on_all(&nodes, |node| owner(node).is_some() && owner(node) == owner(&nodes[0])).await;
    places.sort_by_key(|place| Some(place.leader.any()) != owner(&nodes[0]).as_ref());
    places.try_into().unwrap_or_else(|_| unreachable!("there are exactly two nodes"))
}

// promise: name.loser
#[test]
fn the_loser_exits_by_default() {
    simulate(async |world| {
        let [winner, loser] = meet(apart(&world).await, |claim| claim).await;
        assert_eq!(loser.end.await.reason.kind(), "NameConflict");
        assert_eq!(winner.leader.conflicts().await, Ok(0));
    });
}

// promise: name.conflict: After a conflict, only the actor that lost the name is notified, and only once.
#[test]
fn a_loser_that_is_notified_keeps_running() {
    simulate(async |world| {
        let [winner, loser] = meet(apart(&world).await, Claim::notify).await;
        until(DEADLINE, async || loser.leader.conflicts().await.unwrap() == 1).await.unwrap();
        assert_eq!(winner.leader.conflicts().await, Ok(0));
        assert_eq!(loser.leader.conflicts().await, Ok(1));
    });
}

// promise: name.merge: With `merge`, the actor that lost its name passes its state to the winner before it exits.
#[test]
fn what_the_loser_knows_reaches_the_winner() {
    simulate(async |world| {
        let [winner, loser] = meet(apart(&world).await, |claim| {
            claim.merge(async |loser: Pid<Leader>, winner: Pid<Leader>| {
                winner.take_over(loser.clients().await.unwrap()).await.unwrap();
            })
        })
        .await;
        let clients = [&winner, &loser].map(|place| format!("client of {}", place.node.name()));
        assert_eq!(loser.end.await.reason.kind(), "NameConflict");
        assert_eq!(winner.leader.clients().await.unwrap(), clients);
    });
}

/// Goal: the `resolve` callback runs once, and only for the loser.
// promise: name.resolve
#[test]
fn the_program_may_keep_the_loser() {
    simulate(async |world| {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let [winner, loser] = meet(apart(&world).await, |claim| {
            let asked = Arc::clone(&asked);
            claim.resolve(move |loser, conflict| {
                asked.lock().unwrap().push((loser, conflict.winner));
                ready(false)
            })
        })
        .await;
        until(DEADLINE, async || !asked.lock().unwrap().is_empty()).await.unwrap();
        // The decision takes effect at once, so a loser that had been stopped would not answer all these calls.
        for _ in 0..100 {
            assert_eq!(loser.leader.conflicts().await, Ok(0));
        }
        let [loser, winner] = [loser, winner].map(|place| place.leader.any().clone());
        assert_eq!(*asked.lock().unwrap(), [(loser, winner)]);
    });
}

// promise: name.resolve
#[tokio::test(start_paused = true)]
async fn a_loser_whose_function_fails_exits() {
    // This does not run in a simulated world, which fails the test when a task outside any actor panics.
    let network = MemoryNetwork::default();
    let nodes = [paused::start(&network, "a").await, paused::start(&network, "b").await];
    let [_, loser] =
        meet(nodes, |claim| claim.resolve(async |_, _| panic!("the callback fails on purpose")))
            .await;
    assert_eq!(loser.end.await.reason.kind(), "NameConflict");
}
