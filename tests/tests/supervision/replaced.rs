//! Children that lose their name to a claim with `newest_wins`.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use starlings::Backoff;
use starlings::names::{DEFAULT_SCOPE, Names};
use starlings::prelude::*;
use starlings::supervision::AutoShutdown;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::sleep;

const USER: &str = "ann";

/// How many logins have claimed the name on a node.
#[derive(Default)]
struct Claims(AtomicU32);

struct Login;

#[actor(name = "replaced.login")]
impl Login {
    async fn init(loading_time: Duration, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().names().claim(USER, &cx.pid()).newest_wins().await?;
        cx.node().extension(Claims::default).0.fetch_add(1, SeqCst);
        sleep(loading_time).await;
        Ok(Self)
    }

    /// Writes to a dead socket.
    #[cast]
    async fn push(&self) -> Result<(), ExitReason> {
        sleep(secs(3)).await;
        Err(ExitReason::error("the write timed out"))
    }

    /// Claims a second name before the write fails.
    #[cast]
    async fn claim_and_push(
        &self,
        scope: String,
        name: String,
        cx: &mut Cx<Self>,
    ) -> Result<(), ExitReason> {
        sleep(secs(2)).await;
        cx.node().names_in(&scope).claim(&name, &cx.pid()).newest_wins().await.unwrap();
        Err(ExitReason::error("the write timed out"))
    }

    #[call]
    fn trap_exits(&self, cx: &mut Cx<Self>) {
        cx.trap_exits(true);
    }

    /// Lasts a second longer than a claim waits for it.
    async fn terminate(&mut self, _: &ExitReason) {
        sleep(secs(2)).await;
    }
}

struct Sibling;

#[actor(name = "replaced.sibling")]
impl Sibling {
    fn init() -> Self {
        Self
    }
}

/// Takes a while to stop.
struct SlowSibling;

#[actor(name = "replaced.slow_sibling")]
impl SlowSibling {
    fn init() -> Self {
        Self
    }

    async fn terminate(&mut self, _: &ExitReason) {
        sleep(secs(3)).await;
    }
}

/// Claims no name, but is linked to its logins.
struct Gateway;

#[actor(name = "replaced.gateway")]
impl Gateway {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn accept(&self, cx: &mut Cx<Self>) {
        cx.spawn::<Login>(ms(0)).linked().await.unwrap();
    }
}

fn claims(node: &Node) -> u32 {
    node.extension(Claims::default).0.load(SeqCst)
}

fn login() -> ChildSpec {
    spec::<Login>(ms(0)).id("login").transient()
}

async fn log_in(node: &Node) -> Pid<Login> {
    node.spawn::<Login>(ms(0)).await.unwrap()
}

async fn assert_keeps_name(node: &Node, newer: &Pid<Login>) {
    sleep(secs(60)).await;
    assert_eq!(node.names().find(USER).as_ref(), Some(newer));
}

// promise: supervisor.replaced: A transient child that a newer claim has replaced is not restarted, even with its siblings.
#[test]
fn a_replaced_dynamic_child_is_removed_on_whichever_node_it_ran() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.spawnable::<Login>()).await;
        let supervisor = Supervisor::dynamic().start(&a).await.unwrap();
        for node in [&a, &a, &b, &b, &a] {
            let child = spec_on::<Login>(Placement::FirstOf(vec![node.name().clone()]), ms(0));
            supervisor.start_child(child.transient()).await.unwrap();
            sleep(secs(60)).await;
            assert_eq!(supervisor.which_children().await.unwrap().len(), 1);
        }
        assert_eq!((claims(&a), claims(&b)), (3, 2));
    });
}

#[test]
fn a_replaced_child_stays_finished_if_its_running_handler_fails() {
    for (is_remote, traps_exits) in [(false, false), (true, false), (false, true)] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.spawnable::<Login>()).await;
            let place = if is_remote { &b } else { &a };
            let child = spec_on::<Login>(Placement::FirstOf(vec![place.name().clone()]), ms(0));
            let supervisor = Supervisor::dynamic().start(&a).await.unwrap();
            let old: Pid<Login> = a.pid(&supervisor.start_child(child.transient()).await.unwrap());
            if traps_exits {
                old.trap_exits().await.unwrap();
            }

            let exit = a.monitor(&old);
            old.push().unwrap();
            sleep(secs(1)).await;
            assert_keeps_name(&a, &log_in(&a).await).await;
            assert_eq!(exit.await.reason, ExitReason::error("the write timed out"));
            assert!(supervisor.which_children().await.unwrap().is_empty());
        });
    }
}

#[test]
fn a_replaced_child_stays_finished_if_its_running_handler_claims_another_name() {
    for (scope, name) in [("devices", "phone"), ("devices", USER), (DEFAULT_SCOPE, "phone")] {
        simulate(async |world| {
            let [a] = mesh(&world, ["a"], |builder| builder).await;
            let tree = Supervisor::one_for_one().child(Names::child("devices")).child(login());
            tree.start(&a).await.unwrap();
            let old = a.names().find::<Login>(USER).unwrap();
            let exit = a.monitor(&old);
            old.claim_and_push(scope.to_owned(), name.to_owned()).unwrap();
            sleep(secs(1)).await;

            assert_keeps_name(&a, &log_in(&a).await).await;
            assert_eq!(exit.await.reason, ExitReason::error("the write timed out"));
            assert_eq!(claims(&a), 2);
        });
    }
}

#[test]
fn a_replaced_child_that_wins_its_name_back_is_restarted() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        Supervisor::one_for_one().child(login()).start(&a).await.unwrap();
        let first = a.names().find::<Login>(USER).unwrap();
        first.trap_exits().await.unwrap();
        assert_keeps_name(&a, &log_in(&a).await).await;

        a.names().claim(USER, &first).newest_wins().await.unwrap();
        first.push().unwrap();
        sleep(secs(10)).await;
        assert!(a.names().find::<Login>(USER).is_some_and(|second| second != first));
    });
}

#[test]
fn a_child_that_outlives_the_loss_of_its_name_by_choice_is_still_restarted() {
    for is_notified in [false, true] {
        simulate(async |world| {
            let [a] = mesh(&world, ["a"], |builder| builder).await;
            let child = spec::<Sibling>(()).name("keeper").transient();
            Supervisor::one_for_one().child(child).start(&a).await.unwrap();
            let first = a.whereis("keeper").unwrap();
            let claim = a.names().claim(USER, &first).newest_wins();
            let claim =
                if is_notified { claim.notify() } else { claim.resolve(|_, _| async { false }) };
            claim.await.unwrap();

            assert_keeps_name(&a, &log_in(&a).await).await;
            a.kill(&first);
            sleep(secs(1)).await;
            assert!(a.whereis("keeper").is_some_and(|second| second != first));
        });
    }
}

/// The sibling fails either while the replaced child runs `terminate`, or after its exit.
#[test]
fn a_replaced_child_starts_again_on_request_but_not_with_its_siblings() {
    for (failure_after, has_backoff) in
        [(ms(500), false), (ms(500), true), (secs(9), false), (secs(9), true)]
    {
        simulate(async |world| {
            let [a] = mesh(&world, ["a"], |builder| builder).await;
            let mut first = spec::<Sibling>(()).name("first");
            if has_backoff {
                first = first.backoff(Backoff::new(secs(1), secs(2)));
            }
            let last = spec::<Sibling>(()).id("last").name("last");
            let tree = Supervisor::one_for_all().child(first).child(login()).child(last);
            let supervisor = tree.start(&a).await.unwrap();

            let newer = log_in(&a).await;
            sleep(failure_after).await;
            a.kill(&a.whereis("first").unwrap());
            assert_keeps_name(&a, &newer).await;
            assert!(a.whereis("first").is_some() && a.whereis("last").is_some());
            assert_eq!(claims(&a), 2);

            supervisor.restart_child("login".to_owned()).await.unwrap().unwrap();
            a.kill(&a.whereis("first").unwrap());
            sleep(secs(60)).await;
            assert_eq!(claims(&a), 4, "the child belongs to its restart group again");
        });
    }
}

#[test]
fn a_significant_child_that_is_replaced_during_a_restart_shuts_its_supervisor_down() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let tree = Supervisor::one_for_all().auto_shutdown(AutoShutdown::AnySignificant);
        let tree = tree.child(spec::<Sibling>(()).name("first")).child(login().significant());
        let supervisor = tree.start(&a).await.unwrap();

        let newer = log_in(&a).await;
        a.kill(&a.whereis("first").unwrap());
        assert_keeps_name(&a, &newer).await;
        assert!(!a.is_alive(supervisor.any()));
    });
}

#[test]
fn a_significant_sibling_that_is_being_restarted_keeps_the_supervisor_running() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let tree = Supervisor::one_for_all().auto_shutdown(AutoShutdown::AllSignificant);
        let tree = tree.child(spec::<Sibling>(()).name("first")).child(login().significant());
        let last = spec::<SlowSibling>(()).name("last").transient().significant();
        tree.child(last).start(&a).await.unwrap();

        a.kill(&a.whereis("first").unwrap());
        sleep(ms(100)).await;
        let newer = log_in(&a).await;
        assert_keeps_name(&a, &newer).await;
        assert!(a.whereis("last").is_some());
    });
}

#[test]
fn a_child_that_is_replaced_while_a_later_sibling_stops_has_finished() {
    for has_backoff in [false, true] {
        simulate(async |world| {
            let [a] = mesh(&world, ["a"], |builder| builder).await;
            let mut first = spec::<Sibling>(()).name("first");
            if has_backoff {
                first = first.backoff(Backoff::new(secs(1), secs(2)));
            }
            let tree = Supervisor::one_for_all().child(first).child(login());
            let supervisor = tree.child(spec::<SlowSibling>(())).start(&a).await.unwrap();

            a.kill(&a.whereis("first").unwrap());
            sleep(ms(100)).await;
            let newer = log_in(&a).await;
            assert_keeps_name(&a, &newer).await;
            supervisor.restart_child("login".to_owned()).await.unwrap().unwrap();
        });
    }
}

#[test]
fn a_child_that_a_replaced_actor_has_ended_through_a_link_is_restarted() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let child = spec::<Gateway>(()).name("gateway").transient();
        Supervisor::one_for_one().child(child).start(&a).await.unwrap();
        let first = a.get::<Gateway>("gateway").pid().await.unwrap();
        first.accept().await.unwrap();

        let newer = log_in(&a).await;
        assert_keeps_name(&a, &newer).await;
        assert!(!a.is_alive(first.any()));
        assert!(a.whereis("gateway").is_some());
    });
}

#[test]
fn a_child_that_is_replaced_in_a_long_init_is_not_started_again() {
    for is_killed in [false, true] {
        simulate(async |world| {
            let [a] = mesh(&world, ["a"], |builder| builder).await;
            let child = spec::<Login>(secs(20)).transient().start_timeout(secs(30));
            Supervisor::one_for_one().child(child).start(&a).await.unwrap();
            a.kill(&a.names().whereis(USER).unwrap());
            sleep(secs(1)).await;

            let starting = a.names().whereis(USER).unwrap();
            let newer = log_in(&a).await;
            if is_killed {
                a.kill(&starting);
            }
            assert_keeps_name(&a, &newer).await;
            assert_eq!(claims(&a), 3);
        });
    }
}

#[test]
fn a_permanent_child_is_restarted_and_replaces_the_newer_login() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        Supervisor::one_for_one().child(login().permanent()).start(&a).await.unwrap();

        let newer = log_in(&a).await;
        sleep(secs(60)).await;
        assert!(!a.is_alive(newer.any()));
        assert_eq!(claims(&a), 3);
    });
}
