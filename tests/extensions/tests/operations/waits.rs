//! What an actor is doing and whom it awaits, and calls of an actor to itself.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, alone, paused};

use crate::diagnosed::{
    KIND, Till, TillMethods as _, host_tills, key_on, problem, row_where, rows, text,
};

#[tokio::test(start_paused = true)]
async fn an_actor_shows_its_method_and_its_callee_until_the_call_ends() {
    let [a, b] = paused::pair().await;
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

// promise: call.self: If an actor directly awaits a call to itself, the call fails immediately.
#[tokio::test(start_paused = true)]
async fn a_call_that_an_actor_awaits_from_itself_fails_at_once() {
    let node = alone().await;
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

#[tokio::test(start_paused = true)]
async fn an_actor_with_the_same_serial_on_another_node_is_not_the_caller() {
    let start = async |name| Node::builder(name).start().await.unwrap();
    let nodes = [start("a@h").await, start("b@h").await];
    let caller = nodes[0].spawn::<Till>(()).await.unwrap();
    let callee = nodes[1].spawn::<Till>(()).await.unwrap();
    assert_eq!(caller.any().serial(), callee.any().serial());
    assert_eq!(caller.ask(callee).await, Ok(Ok(7)));
}

struct Replica(u64);

#[actor]
impl Replica {
    /// Calls `asked`, if there is one, and then never finishes.
    async fn init(asked: Option<Pid<Till>>, cx: &mut Cx<Self>) -> Self {
        assert!(matches!(cx.pid().add().await, Err(CallError::BadMessage(_))));
        if let Some(asked) = asked {
            asked.total().await.unwrap();
            std::future::pending::<()>().await;
        }
        Self(0)
    }

    #[call]
    fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    /// Polls two calls to itself once, as a quorum write does, and leaves them to tasks.
    #[call]
    async fn write(&self, cx: &mut Cx<Self>) {
        let mut own = cx.pid().add().send();
        assert!(futures_util::FutureExt::now_or_never(&mut own).is_none());
        cx.task(own);
        let mut all = FuturesUnordered::from_iter([cx.pid().add().into_future()]);
        tokio::select! {
            biased;
            answer = all.next() => panic!("{answer:?}"),
            () = std::future::ready(()) => {}
        }
        cx.task(all.count());
    }

    #[cast]
    async fn gather(&self, tills: Vec<Pid<Till>>) {
        let calls = tills.iter().map(|till| till.total().timeout(DEADLINE).into_future());
        calls.collect::<FuturesUnordered<_>>().count().await;
    }

    #[cast]
    async fn adopt(&self, asked: Pid<Till>, cx: &mut Cx<Self>) {
        let _ = cx.spawn::<Self>(Some(asked)).timeout(DEADLINE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_an_actor_has_sent_to_itself_is_still_handled() {
    let node = alone().await;
    let replica = node.spawn::<Replica>(None).await.unwrap();
    replica.write().await.unwrap();
    assert_eq!(replica.add().await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn the_call_that_remains_of_many_is_shown() {
    let node = alone().await;
    let quick = node.spawn::<Till>(()).await.unwrap();
    let stuck = node.spawn::<Till>(()).await.unwrap();
    stuck.hang().unwrap();
    let mut tills = vec![quick; 100];
    tills.insert(70, stuck.clone());
    node.spawn::<Replica>(None).await.unwrap().gather(tills).unwrap();
    row_where(&node, "actors", |row| row["waits_for"] == Cell::Pid(stuck.any().clone())).await;
    assert_eq!(rows(&node, "waits").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_in_the_init_of_a_child_is_not_shown_as_the_parents() {
    let node = alone().await;
    let stuck = node.spawn::<Till>(()).await.unwrap();
    stuck.hang().unwrap();
    node.spawn::<Replica>(None).await.unwrap().adopt(stuck).unwrap();
    row_where(&node, "waits", |row| text(row, "method") == "init").await;
    let parent = row_where(&node, "waits", |row| text(row, "method") == "adopt").await;
    assert_eq!(text(&parent, "called"), "init");
    assert_eq!(rows(&node, "waits").await.len(), 2);
}
