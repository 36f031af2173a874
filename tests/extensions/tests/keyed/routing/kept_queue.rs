//! The manual's recipe by which an ordinary child keeps its queue through a restart: a cluster name of its own.

use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_fixtures::world::{simulate, spawn_all, start, start_with};
use starlings_fixtures::{connect, ms};
use starlings_testing::World;
use tokio::time::sleep;

/// The cast with this number crashes its instance.
const POISON: u32 = 0;
const GOOD_CASTS: Range<u32> = 1..1000;
const CALLS: usize = 50;

/// The casts that all instances have handled, in order.
type Log = Arc<Mutex<Vec<u32>>>;

struct Mailer(Log);

#[actor(name = "kept_queue.mailer")]
impl Mailer {
    fn init(#[local] log: Log) -> Self {
        Self(log)
    }

    /// Takes some time, so that the other messages are queued when an instance exits.
    #[cast]
    async fn deliver(&self, number: u32) -> Result<(), &'static str> {
        sleep(ms(1)).await;
        if number == POISON {
            return Err("a poison message");
        }
        self.0.lock().push(number);
        Ok(())
    }

    #[call]
    fn ping(&self) {}
}

async fn start_host(world: &World) -> (Node, Log) {
    let log = Log::default();
    let provided = Arc::clone(&log);
    let node = start_with(world, "a", move |builder| builder.provide(Arc::clone(&provided))).await;
    (node, log)
}

fn keeping_its_queue(node: &Node, id: &str) -> ChildSpec {
    spec::<Mailer>(()).id(id).cluster_name(format!("{id}/{}", node.name()))
}

/// Queues the good casts, and then calls from separate callers. Returns how many calls were answered.
async fn send_backlog(world: &World, mailer: &Ref<Mailer>) -> usize {
    for number in GOOD_CASTS {
        mailer.deliver(number).unwrap();
    }

    let calls = (0..CALLS).map(|_| {
        let mailer = mailer.clone();
        async move { mailer.ping().await }
    });
    let answers = spawn_all(world, calls).await;
    answers.iter().filter(|answer| answer.is_ok()).count()
}

#[test]
fn a_child_without_a_cluster_name_loses_its_queue() {
    simulate(async |world| {
        let (node, log) = start_host(&world).await;
        let child = spec::<Mailer>(()).name("mailer");
        Supervisor::one_for_one().child(child).start(&node).await.unwrap();

        let mailer = node.get::<Mailer>("mailer");
        mailer.deliver(POISON).unwrap();
        send_backlog(&world, &mailer).await;

        mailer.ping().await.unwrap();
        assert!(log.lock().is_empty());
    });
}

#[test]
fn a_local_name_keeps_the_messages_of_local_and_remote_senders_in_order() {
    simulate(async |world| {
        let (node, log) = start_host(&world).await;
        let child = keeping_its_queue(&node, "mailer").name("mailer");
        Supervisor::one_for_one().child(child).start(&node).await.unwrap();
        let peer = start(&world, "b").await;
        connect(&peer, &node).await;

        for mailer in [node.get::<Mailer>("mailer"), peer.on(node.name()).get("mailer")] {
            log.lock().clear();
            mailer.deliver(POISON).unwrap();

            assert_eq!(send_backlog(&world, &mailer).await, CALLS);
            assert_eq!(*log.lock(), Vec::from_iter(GOOD_CASTS));
        }
    });
}

#[test]
fn a_member_of_a_group_keeps_its_share_of_the_messages() {
    simulate(async |world| {
        let (node, log) = start_host(&world).await;
        let mut pool = Supervisor::one_for_one();
        for id in ["first", "second", "third", "fourth"] {
            pool = pool.child(keeping_its_queue(&node, id).group("mailers"));
        }
        pool.start(&node).await.unwrap();

        let mailers = node.groups().get::<Mailer>("mailers", Pick::RoundRobin);
        mailers.deliver(POISON).unwrap();
        assert_eq!(send_backlog(&world, &mailers).await, CALLS);

        for member in node.groups().member_refs::<Mailer>("mailers") {
            member.ping().await.unwrap();
        }
        log.lock().sort_unstable();
        assert_eq!(*log.lock(), Vec::from_iter(GOOD_CASTS));
    });
}

#[test]
fn a_child_that_restarts_with_its_sibling_keeps_its_messages() {
    simulate(async |world| {
        let (node, log) = start_host(&world).await;
        let tree = Supervisor::one_for_all()
            .child(keeping_its_queue(&node, "mailer").name("mailer"))
            .child(spec::<Mailer>(()).name("sibling"));
        tree.start(&node).await.unwrap();
        let mailer = node.get::<Mailer>("mailer");
        let first_instance = mailer.pid().await.unwrap();

        node.get::<Mailer>("sibling").deliver(POISON).unwrap();

        assert_eq!(send_backlog(&world, &mailer).await, CALLS);
        assert_eq!(*log.lock(), Vec::from_iter(GOOD_CASTS));
        assert_ne!(mailer.pid().await.unwrap(), first_instance);
    });
}
