//! Claims which say that the newest wins.

use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use starlings::prelude::*;
use starlings::{NameError, NamesError};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{on_all, secs, simulate};
use starlings_runtime::internal::services::{NodeForServices, Topic};
use tokio::time::sleep;

use super::{LeaderMethods as _, NAME, has_name, leader};

/// The kinds of the reasons with which `terminate` has run on a node.
#[derive(Default)]
struct Logouts(Mutex<Vec<String>>);

struct Connection(Node);

#[actor(name = "names.connection")]
impl Connection {
    fn init(cx: &mut Cx<Self>) -> Self {
        Self(cx.node().clone())
    }

    fn terminate(&mut self, reason: &ExitReason) {
        self.0.extension(Logouts::default).0.lock().unwrap().push(reason.kind().to_owned());
    }
}

/// Starts a connection on one node, for which another may make the claim.
async fn log_in(on: &Node, by: &Node) -> Pid<Connection> {
    let connection = on.spawn::<Connection>(()).await.unwrap();
    by.names().claim(NAME, &connection).newest_wins().await.unwrap();
    connection
}

fn logouts(node: &Node) -> Vec<String> {
    node.extension(Logouts::default).0.lock().unwrap().clone()
}

async fn until_owner(nodes: &[Node], owner: &Pid<Connection>) {
    on_all(nodes, |node: &Node| node.names().whereis(NAME).as_ref() == Some(owner.any())).await;
}

#[test]
fn a_login_stops_the_previous_one_on_any_node() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        let [a, b] = &nodes;
        let mut previous = log_in(a, a).await;
        for (on, by) in [(a, a), (b, b), (a, b), (a, b)] {
            until_owner(&nodes, &previous).await;
            let exit = a.monitor(&previous);
            previous = log_in(on, by).await;
            assert_eq!(exit.await.reason.kind(), "NameConflict");
        }

        until_owner(&nodes, &previous).await;
        assert_eq!([logouts(a), logouts(b)].concat(), ["NameConflict"; 4]);
        let counts = [a.journal().counts(), b.journal().counts()].concat();
        assert!(counts.iter().all(|(topic, ..)| *topic != Topic::Failures), "{counts:?}");
    });
}

// promise: name.newest
#[test]
fn a_login_keeps_its_name_when_the_node_of_an_older_one_returns() {
    for is_paused in [true, false] {
        simulate(async |world| {
            let nodes = mesh(&world, ["a", "b", "c"], |builder| builder).await;
            let [a, b, c] = &nodes;
            log_in(a, a).await;
            sleep(secs(60)).await;
            if is_paused {
                world.pause(a);
            } else {
                world.partition(&[a], &[b, c]);
            }
            on_all(&nodes[1..], |node: &Node| node.names().whereis(NAME).is_none()).await;

            // The node has seen the older claim, so its clock does not matter.
            world.set_clock(b, UNIX_EPOCH + secs(1));
            let new = log_in(b, b).await;
            if is_paused {
                world.resume(a);
            } else {
                world.heal();
            }

            until_owner(&nodes, &new).await;
            on_all(&nodes[..1], |node: &Node| logouts(node) == ["NameConflict"]).await;
            assert!(b.is_alive(new.any()));
        });
    }
}

#[test]
fn each_local_login_loses_by_the_policy_of_its_own_claim() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let exit = a.monitor(&log_in(&a, &a).await);
        let notified = leader(&a).await;
        a.names().claim(NAME, &notified).newest_wins().notify().await.unwrap();
        assert_eq!(exit.await.reason.kind(), "NameConflict");

        let last = log_in(&a, &a).await;
        assert_eq!(notified.winners().await.unwrap(), [last.any().clone()]);
    });
}

#[test]
fn a_login_takes_an_ordinary_name_only_with_take_over() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], |builder| builder).await;
        let [a, b] = &nodes;
        let (ordinary, login) = (leader(a).await, leader(b).await);
        a.names().claim(NAME, &ordinary).without_waiting().unwrap();
        on_all(&nodes, has_name(&ordinary)).await;

        let claim = || b.names().claim(NAME, &login).newest_wins();
        let taken = NameError::Taken { owner: ordinary.any().clone() };
        assert_eq!(claim().await, Err(NamesError::Refused(taken)));

        claim().take_over().await.unwrap();
        on_all(&nodes, has_name(&login)).await;
        assert!(ordinary.winners().await.unwrap().is_empty());
    });
}
