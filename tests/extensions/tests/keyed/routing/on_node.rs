//! The `Ref`s of local names and of children, used from other nodes.

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::world::{cluster, fix_delay, mesh, plain, simulate};
use starlings_fixtures::{DEADLINE, ms, secs, supervise};
use tokio::time::{Instant, sleep};

#[actor(name = "on_node.identified")]
trait Identified {
    #[call]
    fn identity(&self) -> AnyPid;
}

struct Leaf(AnyPid);

#[actor(name = "on_node.leaf", implements(Identified))]
impl Leaf {
    fn init(cx: &mut Cx<Self>) -> Self {
        Self(cx.pid().into())
    }

    #[cast]
    fn poke(&self) {}

    #[call]
    fn echo(&self, address: Ref<Self>) -> Ref<Self> {
        address
    }
}

#[actor]
impl Identified for Leaf {
    fn identity(&self) -> AnyPid {
        self.0.clone()
    }
}

async fn instance_of(address: &Ref<Leaf>) -> Result<AnyPid, RefError> {
    Ref::<dyn Identified>::to(address).identity().await
}

/// Starts a child, and returns its `Ref` as `user` receives it in a reply.
async fn hand_out_child(home: &Node, user: &Node) -> (Pid<Supervisor>, Ref<Leaf>) {
    let (child, original) = spec::<Leaf>(()).id("leaf").name("leaf").with_ref::<Leaf>(home);
    let supervisor = Supervisor::one_for_one().child(child).start(home).await.unwrap();

    let received = user.on(home.name()).get::<Leaf>("leaf").echo(original.clone()).await.unwrap();
    assert_eq!(received, original);
    (supervisor, received)
}

#[test]
fn a_child_is_followed_from_another_node_until_it_is_removed() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (supervisor, child) = hand_out_child(&a, &b).await;
        let first = child.pid().await.unwrap();
        b.kill(&first);
        b.monitor(&first).await;
        sleep(secs(1)).await;
        let second = child.pid().await.unwrap();
        assert_ne!(second, first);
        assert_eq!(instance_of(&child).await.as_ref(), Ok(second.any()));

        supervisor.terminate_child("leaf".into()).await.unwrap().unwrap();
        supervisor.delete_child("leaf".into()).await.unwrap().unwrap();
        let began = Instant::now();
        for address in [child.clone(), child.bind(&a)] {
            assert_eq!(instance_of(&address).await.unwrap_err().kind(), "NoProc");
            assert_eq!(address.poke(), Err(CastError::NoProc));
        }
        assert!(began.elapsed() < secs(1));
    });
}

#[test]
fn the_first_burst_of_calls_after_a_restart_reaches_the_new_instance() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (_, child) = hand_out_child(&a, &b).await;
        for address in [child, b.on(a.name()).get::<Leaf>("leaf")] {
            a.kill(&instance_of(&address).await.unwrap());
            sleep(secs(20)).await;

            let calls: Vec<_> = (0..10).map(|_| address.echo(address.clone()).send()).collect();
            for call in calls {
                call.await.unwrap();
            }
        }
    });
}

#[test]
fn a_child_whose_supervisor_is_gone_fails_promptly() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (supervisor, child) = hand_out_child(&a, &b).await;
        let instance = instance_of(&child).await.unwrap();
        a.kill(&supervisor);
        a.monitor(&instance).await;

        let began = Instant::now();
        for address in [child.clone(), child.bind(&a)] {
            assert_eq!(instance_of(&address).await.unwrap_err().kind(), "NoProc");
            assert_eq!(address.poke(), Err(CastError::NoProc));
        }
        assert!(began.elapsed() < secs(1));
    });
}

#[test]
fn only_a_child_fails_promptly_once_its_node_has_said_goodbye() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (supervisor, child) = hand_out_child(&a, &b).await;
        let named = b.on(a.name()).get::<Leaf>("leaf");
        instance_of(&child).await.unwrap();

        // This call waits for a restart when the node shuts down.
        supervisor.terminate_child("leaf".into()).await.unwrap().unwrap();
        let waiting = child.echo(child.clone()).send();
        sleep(secs(3)).await;
        a.shutdown().await;

        let began = Instant::now();
        assert_eq!(waiting.await, Err(CallError::NoProc.into()));
        assert_eq!(instance_of(&child).await, Err(CallError::NoProc.into()));
        assert_eq!(child.poke(), Err(CastError::NoProc));
        assert!(began.elapsed() < secs(1));

        assert_eq!(instance_of(&named).await.unwrap_err().kind(), "Unavailable");
        assert_eq!(named.poke(), Ok(()));
    });
}

#[test]
fn a_child_that_was_in_use_refuses_the_first_cast_after_the_goodbye() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (_, child) = hand_out_child(&a, &b).await;
        instance_of(&child).await.unwrap();
        child.poke().unwrap();

        a.shutdown().await;
        sleep(secs(1)).await;
        assert_eq!(child.poke(), Err(CastError::NoProc));
        assert_eq!(instance_of(&child).await, Err(CallError::NoProc.into()));
    });
}

#[test]
fn a_child_is_awaited_while_its_node_is_only_unreachable() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let (_, child) = hand_out_child(&a, &b).await;
        let instance = instance_of(&child).await.unwrap();

        world.partition(&[&a], &[&b]);
        b.monitor(&instance).await;
        assert_eq!(instance_of(&child).await.unwrap_err().kind(), "Unavailable");

        world.heal();
        sleep(DEADLINE).await;
        assert_eq!(instance_of(&child).await, Ok(instance));
    });
}

#[test]
fn only_a_name_follows_the_restart_of_its_node() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let (_, child) = hand_out_child(&a, &b).await;
        let named = b.on(a.name()).get::<Leaf>("leaf");
        assert_eq!(named, a.get("leaf"));
        instance_of(&child).await.unwrap();

        world.kill(&a);
        let a = world.restart(&a).await.unwrap();
        supervise(&a, spec::<Leaf>(()).id("leaf").name("leaf").with_ref::<Leaf>(&a).0).await;
        sleep(DEADLINE).await;
        assert_eq!(instance_of(&named).await.ok(), a.whereis("leaf"));
        assert_eq!(instance_of(&child).await.unwrap_err().kind(), "NoProc");
    });
}

#[test]
fn a_name_is_followed_from_one_running_actor_to_another() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let named = b.on(a.name()).get::<Leaf>("leaf");
        assert_eq!(instance_of(&named).await.unwrap_err().kind(), "Unavailable");
        let unnamed = b.on(a.name()).get::<Leaf>("");
        assert_eq!(instance_of(&unnamed).await.unwrap_err().kind(), "BadAddress");

        for _ in 0..2 {
            let leaf = a.spawn::<Leaf>(()).name("leaf").await.unwrap();
            assert_eq!(instance_of(&named).await.as_ref(), Ok(leaf.any()));
            assert!(a.unregister("leaf"));
            sleep(secs(1)).await;
        }
    });
}

#[test]
fn all_members_of_a_group_are_called_through_an_interface() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        for node in [&a, &b] {
            node.spawn::<Leaf>(()).group("leaves").await.unwrap();
        }
        sleep(secs(1)).await;

        let groups = a.groups();
        let answers =
            groups.call_all_refs::<dyn Identified, _>("leaves", |member| member.identity()).await;
        let pids: Vec<_> = answers.into_iter().map(|(_, answer)| answer.unwrap()).collect();
        assert_eq!(pids.len(), 2);
        assert_eq!(pids, *groups.members("leaves"));
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Ledger(u32);

#[actor(name = "on_node.ledger", durable = Strict)]
impl Ledger {
    fn init() -> Self {
        Self(0)
    }

    #[call]
    fn pass(&mut self, to: Ref<Self>, argument: Ref<Self>, cx: &mut Cx<Self>) {
        self.0 += 1;
        cx.send(&to).receive(argument);
    }

    #[cast]
    fn receive(&self, argument: Ref<Self>) {
        drop(argument);
    }

    #[call]
    fn sent_count(&self) -> u32 {
        self.0
    }
}

#[test]
fn a_durable_send_refuses_the_ref_of_a_local_name_or_a_child() {
    simulate(async |world| {
        let database = world.database();
        let startup =
            async move |builder: NodeBuilder| plain(builder.store(database.clone())).await;
        let [a] = world.start(["a"], startup).await.unwrap();
        supervise(&a, spec::<Ledger>(()).cluster_name("ledger")).await;
        sleep(secs(1)).await;
        let ledger = a.names().get::<Ledger>("ledger");
        let (_child, of_child) = spec::<Ledger>(()).with_ref::<Ledger>(&a);

        for refused in [a.get::<Ledger>("local"), of_child] {
            let error = ledger.pass(refused.clone(), ledger.clone()).await.unwrap_err();
            assert!(error.to_string().contains("must have a key or a cluster name"), "{error}");
            let error = ledger.pass(ledger.clone(), refused).await.unwrap_err();
            assert!(error.to_string().contains("cannot be stored"), "{error}");
        }

        ledger.pass(ledger.clone(), ledger.clone()).await.unwrap();
        assert_eq!(ledger.sent_count().await, Ok(1));
    });
}

#[test]
fn a_call_to_a_local_name_of_another_node_takes_one_round_trip() {
    simulate(async |world| {
        let [a, b] = cluster(&world, ["a", "b"]).await;
        let (_supervisor, child) = hand_out_child(&a, &b).await;
        fix_delay(&world, ms(10));

        for address in [child, b.on(a.name()).get::<Leaf>("leaf")] {
            // The first call also locates the actor.
            address.echo(address.clone()).await.unwrap();

            let began = Instant::now();
            address.echo(address.clone()).await.unwrap();
            assert!(began.elapsed() < ms(30), "{:?}", began.elapsed());
        }
    });
}
