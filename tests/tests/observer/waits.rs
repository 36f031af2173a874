//! What an actor is doing and whom it awaits, and calls of an actor to itself.

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;

use crate::DEADLINE;
use crate::diagnosed::{
    KIND, Till, TillMethods as _, host_tills, key_on, problem, row_where, rows, text, two_nodes,
};

#[tokio::test]
async fn an_actor_shows_its_method_and_its_callee_until_the_call_ends() {
    let [a, b] = two_nodes().await;
    let caller = a.spawn::<Till>(()).await.unwrap();
    for node in [&a, &b] {
        let callee = node.spawn::<Till>(()).await.unwrap();
        callee.hang().unwrap();
        let asked = caller.ask(a.pid(callee.any())).timeout(DEADLINE).send();
        let wait = row_where(&a, "waits", |row| text(row, "method") == "ask").await;
        assert_eq!(wait["waits_for"], Cell::Pid(a.bind(callee.any())));
        assert_eq!(text(&wait, "called"), "total");
        let described = rows(&a, Query::new("actor").filter(format!("{:?}", caller.any()))).await;
        assert_eq!(described[0]["waits_for"], wait["waits_for"]);
        assert!(matches!(described[0]["busy"], Cell::Time(_)), "{described:?}");

        node.kill(&callee);
        assert!(asked.await.unwrap().is_err());
        assert_eq!(rows(&a, "waits").await, []);
    }
}

// promise: call.self
#[tokio::test(start_paused = true)]
async fn a_call_that_an_actor_awaits_from_itself_fails_at_once() {
    let node = Node::builder("a@h").start().await.unwrap();
    host_tills(std::slice::from_ref(&node)).await;
    let key = key_on(&node).await;
    let till = node.spawn::<Till>(()).await.unwrap();
    let began = tokio::time::Instant::now();

    let error = till.ask(till.clone()).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("cannot await a call to itself"), "{error}");
    let by_key = node.keyed::<Till>(KIND).get(&key).settle(vec![key]).await.unwrap();
    assert_eq!(by_key, Err(RefError::Call(error)));
    assert!(began.elapsed().is_zero());
    problem(&node, "SelfCall", 1).await;
    assert_eq!(till.ask_in_task().await, Ok(Ok(7)));
}

#[tokio::test]
async fn an_actor_with_the_same_serial_on_another_node_is_not_the_caller() {
    let start = async |name| Node::builder(name).start().await.unwrap();
    let nodes = [start("a@h").await, start("b@h").await];
    let caller = nodes[0].spawn::<Till>(()).await.unwrap();
    let callee = nodes[1].spawn::<Till>(()).await.unwrap();
    assert_eq!(caller.any().serial(), callee.any().serial());
    assert_eq!(caller.ask(callee).await, Ok(Ok(7)));
}

struct Planner(Option<starlings::actors::PendingCall<()>>);

#[actor]
impl Planner {
    fn init() -> Self {
        Self(None)
    }

    #[call]
    fn plan(&mut self, cx: &mut Cx<Self>) {
        self.0 = Some(cx.pid().later().send());
    }

    #[call]
    fn later(&self, reply: Reply<()>, cx: &mut Cx<Self>) {
        cx.task(async move {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            reply.send(());
        });
    }

    #[call]
    async fn collect(&mut self) -> Result<(), CallError> {
        self.0.take().unwrap().await
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_may_await_its_own_call_once_it_has_begun_to_handle_it() {
    let node = Node::builder("a@h").start().await.unwrap();
    let planner = node.spawn::<Planner>(()).await.unwrap();
    planner.plan().await.unwrap();
    assert_eq!(planner.collect().await, Ok(Ok(())));
}
