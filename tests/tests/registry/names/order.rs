//! Joins and names reach a node before the messages that follow them.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::world::{mesh, simulate};
use starlings_fixtures::{memory, secs};
use tokio::time::sleep;

struct Witness {
    missed_count: usize,
}

#[actor(name = "order.witness")]
impl Witness {
    fn init() -> Self {
        Self { missed_count: 0 }
    }

    #[call]
    fn knows(&self, key: String, cx: &mut Cx<Self>) -> bool {
        is_known(cx.node(), &key)
    }

    #[cast]
    fn check(&mut self, key: String, cx: &mut Cx<Self>) {
        self.missed_count += usize::from(!is_known(cx.node(), &key));
    }

    #[call]
    fn missed_count(&self) -> usize {
        self.missed_count
    }

    #[call]
    fn enter(&self, key: String, cx: &mut Cx<Self>) {
        enter(cx.node(), &key, cx.pid().any());
    }
}

fn enter(node: &Node, key: &str, pid: &AnyPid) {
    node.groups().join(key, pid).unwrap();
    node.names().claim(key, pid).without_waiting().unwrap();
}

fn is_known(node: &Node, key: &str) -> bool {
    !node.groups().members(key).is_empty() && node.names().whereis(key).is_some()
}

async fn assert_order(here: &Node, there: &Node, label: &str) {
    let member = here.spawn::<Witness>(()).await.unwrap();
    let witness = here.pid::<Witness>(there.spawn::<Witness>(()).await.unwrap().any());
    for round in 0..30 {
        let [call, cast, reply] = ["call", "cast", "reply"].map(|by| format!("{label}{by}{round}"));
        enter(here, &call, member.any());
        assert!(witness.knows(call.clone()).await.unwrap(), "{call}");

        here.groups().leave(&call, &member).unwrap();
        assert!(!witness.knows(call.clone()).await.unwrap(), "{call}");

        enter(here, &cast, member.any());
        witness.check(cast).unwrap();

        witness.enter(reply.clone()).await.unwrap();
        assert!(is_known(here, &reply), "{reply}");
    }
    assert_eq!(witness.missed_count().await, Ok(0));
}

// promise: group.order
#[test]
fn a_message_follows_the_joins_and_names_of_its_node() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        sleep(secs(1)).await;
        assert_order(&a, &b, "first").await;

        let [late] = mesh(&world, ["late"], |builder| builder).await;
        a.ready().await;
        assert_order(&a, &late, "late").await;
    });
}

// promise: group.order
#[tokio::test(flavor = "multi_thread")]
async fn a_message_follows_the_joins_and_names_of_another_thread() {
    let network = MemoryNetwork::default();
    let (a, b) = (memory::start(&network, "a").await, memory::start(&network, "b").await);
    starlings_fixtures::connect(&a, &b).await;
    for node in [&a, &b] {
        node.ready().await;
    }
    assert_order(&a, &b, "threads").await;
}

#[test]
fn a_burst_beyond_the_log_arrives_later_and_the_order_returns() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let member = a.spawn::<Witness>(()).await.unwrap();
        let padding = "x".repeat(400);
        for number in 0..1000 {
            enter(&a, &format!("{padding}{number}"), member.any());
        }

        sleep(secs(2)).await;
        assert_eq!((b.groups().list().len(), b.names().list().len()), (1000, 1000));
        assert_order(&a, &b, "after").await;
    });
}
