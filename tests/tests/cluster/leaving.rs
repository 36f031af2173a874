//! The graceful shutdown of a service: its peers receive its goodbye before they see it go down.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::world::cluster;
use starlings_fixtures::{DEADLINE, on_all, simulate};
use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_replication::internal::proto::{Input, Machine, Output};
use starlings_replication::{Driver, Effects, Service, child};
use starlings_runtime::NodeInstance;
use starlings_testing::World;

const GUESTS: &str = "test.guests";

const GOODBYE: u32 = 1;
const HEARD: u32 = 2;

/// Says goodbye to the same service on each peer, and waits for the acknowledgements.
#[derive(Debug, Default)]
struct Guests {
    others: BTreeSet<NodeInstance>,
    has_said: bool,
    /// Whether it never acknowledges a goodbye.
    is_silent: bool,
    /// The events that it has seen, in order.
    saw: Vec<&'static str>,
}

impl Machine for Guests {
    type Event = ();

    fn handle(&mut self, _: Duration, input: Input<'_>, outbox: &mut Vec<Output<()>>) {
        let mut say = |to: Vec<_>, number| {
            outbox.push(Output::Send { to, bytes: Batch::of(number, Need::Required, &()) });
        };
        match input {
            Input::Up { home, .. } => drop(self.others.insert(home.instance().clone())),
            Input::Down(peer) => {
                self.others.remove(peer);
                self.saw.push("down");
            }
            Input::Received { from, message } if message.number == GOODBYE => {
                self.saw.push("goodbye");
                if !self.is_silent {
                    say(vec![from.clone()], HEARD);
                }
            }
            Input::Received { from, .. } => drop(self.others.remove(from)),
            Input::Leaving => {
                self.has_said = true;
                say(self.others.iter().cloned().collect(), GOODBYE);
            }
            Input::Refused(_) | Input::Ended(_) | Input::Elapsed => {}
        }
    }

    fn deadline(&self) -> Option<Duration> {
        None
    }

    fn has_left(&self) -> bool {
        self.has_said && self.others.is_empty()
    }
}

#[derive(Debug)]
struct Quiet;

impl Effects<Guests> for Quiet {
    fn on_event(&self, _: &Node, _: &mut Guests, (): ()) {}
}

type Running = Arc<Driver<Guests, Quiet>>;

/// Two connected nodes that run the service, each under a supervisor with this local name.
async fn pair(world: &World, supervisor: &str, is_silent: bool) -> ([Node; 2], [Running; 2]) {
    let nodes = cluster(world, ["a", "b"]).await;
    let mut all = Vec::new();
    for node in &nodes {
        let guests = Guests { is_silent, ..Guests::default() };
        let guests = Driver::new(node, GUESTS.to_owned(), 1, guests, Quiet);
        let service = Arc::clone(&guests);
        let server = child("guests", move |_| Arc::clone(&service) as Arc<dyn Service>);
        let supervisor = node.pid::<Supervisor>(&node.whereis(supervisor).unwrap());
        supervisor.start_child(server).await.unwrap();
        all.push(guests);
    }
    let guests: [Running; 2] = all.try_into().unwrap();
    are_met(&guests).await;
    (nodes, guests)
}

/// Waits until both know of each other.
async fn are_met(guests: &[Running; 2]) {
    let knows = |guests: &Running| guests.read(|guests| guests.others.len() == 1);
    until(DEADLINE, async || guests.iter().all(knows)).await.unwrap();
}

/// Sequence: the program's actors exit, the services say goodbye, and the sessions end. The service runs under the
/// supervisor of caches, so its server exits after the sessions.
// promise: shutdown.order
#[test]
fn a_node_that_shuts_down_has_its_services_say_goodbye() {
    simulate(async |world| {
        let ([a, b], [_, there]) = pair(&world, "starlings.caches", false).await;
        a.shutdown().await;
        let has_gone = |_: &Node| there.read(|guests| guests.saw.contains(&"down"));
        on_all(std::slice::from_ref(&b), has_gone).await;
        assert_eq!(there.read(|guests| guests.saw.clone()), ["goodbye", "down"]);
        b.shutdown().await;
    });
}

#[test]
fn a_service_that_is_closed_says_goodbye() {
    simulate(async |world| {
        let ([a, b], guests) = pair(&world, "starlings.caches", false).await;
        let [here, there] = &guests;
        let supervisor = a.pid::<Supervisor>(&a.whereis("starlings.caches").unwrap());
        supervisor.terminate_child("guests".to_owned()).await.unwrap().unwrap();
        assert!(here.read(Machine::has_left) && here.check_open().is_err());
        let has_gone = |_: &Node| there.read(|guests| guests.saw.contains(&"down"));
        on_all(std::slice::from_ref(&b), has_gone).await;
        assert_eq!(there.read(|guests| guests.saw.clone()), ["goodbye", "down"]);
        assert_eq!(b.nodes(), [a.name().clone()], "the session must stay up");
        // The service restarts, and then leaves again.
        supervisor.restart_child("guests".to_owned()).await.unwrap().unwrap();
        are_met(&guests).await;
        a.shutdown().await;
        on_all(std::slice::from_ref(&b), |_| there.read(|guests| guests.saw.len() == 4)).await;
        assert_eq!(there.read(|guests| guests.saw.clone()), ["goodbye", "down", "goodbye", "down"]);
        b.shutdown().await;
    });
}

/// Goal: an unresponsive peer delays a shutdown only briefly, and the service still closes.
#[test]
fn a_silent_peer_does_not_hold_up_a_shutdown() {
    simulate(async |world| {
        let ([a, b], [here, there]) = pair(&world, "starlings.caches", true).await;
        let shutdown = tokio::time::timeout(Duration::from_secs(4), a.shutdown());
        shutdown.await.expect("services should get only one second to say goodbye");
        assert!(here.check_open().is_err());
        on_all(std::slice::from_ref(&b), |_| there.read(|guests| guests.saw.len() == 2)).await;
        b.shutdown().await;
    });
}
