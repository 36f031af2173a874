//! Casts through a `Ref` wait for `init` and for a retrying supervisor, and their senders take turns.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::{
    Backoff, CallError, CastError, ChildSpec, Cx, ExitReason, Node, Ref, RefError, StartChildError,
    Supervisor, actor, spec,
};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::fixture::node;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
enum Outage {
    Fails,
    Hangs,
    Panics,
}

#[derive(Default)]
struct Database {
    outage: Mutex<Option<Outage>>,
    rows: Mutex<Vec<u32>>,
}

struct Orders(Arc<Database>);

#[actor(crate = starlings_runtime)]
impl Orders {
    async fn init(database: Arc<Database>) -> Result<Self, &'static str> {
        sleep(SECOND / 100).await;
        let outage = *database.outage.lock();
        match outage {
            None => Ok(Self(database)),
            Some(Outage::Fails) => Err("the database is down"),
            Some(Outage::Hangs) => pending().await,
            Some(Outage::Panics) => std::panic::resume_unwind(Box::new("the database is down")),
        }
    }

    #[cast]
    fn add(&self, order: u32) {
        self.0.rows.lock().push(order);
    }

    #[call]
    fn count(&self) -> usize {
        self.0.rows.lock().len()
    }
}

struct Owner;

#[actor(crate = starlings_runtime)]
impl Owner {
    async fn init(child: ChildSpec, cx: &mut Cx<Self>) -> Result<Self, StartChildError> {
        cx.start_child(child).await.map(|_| Self)
    }
}

struct Shop {
    node: Node,
    database: Arc<Database>,
    child: ChildSpec,
    orders: Ref<Orders>,
}

impl Shop {
    /// Returns one shop for each kind of local address.
    fn all() -> [Self; 2] {
        [true, false].map(|is_named| {
            let node = node("a@h");
            let database = Arc::<Database>::default();
            let child = spec::<Orders>(Arc::clone(&database)).id("orders");
            let (child, orders) = if is_named {
                (child.name("orders"), node.get("orders"))
            } else {
                child.with_ref(&node)
            };
            Self { node, database, child, orders }
        })
    }

    /// Crashes the child, and starts a producer of 1,000 waiting casts.
    async fn begin(&self, outage: Outage) -> JoinHandle<Result<(), CastError>> {
        let pid = self.orders.pid().await.unwrap();
        *self.database.outage.lock() = Some(outage);
        self.node.stop_within(&pid, ExitReason::error("reset"), SECOND).await;

        let orders = self.orders.clone();
        tokio::spawn(async move {
            for order in 0..1000 {
                orders.waiting().add(order).await?;
            }
            Ok(())
        })
    }
}

fn patient(child: ChildSpec) -> ChildSpec {
    child.backoff(Backoff::new(SECOND, 50 * SECOND))
}

#[tokio::test(start_paused = true)]
async fn casts_outlast_failed_restarts_of_their_actor_or_of_its_ancestors() {
    let parents: [fn(ChildSpec) -> ChildSpec; 3] = [
        |child| child,
        |child| Supervisor::rest_for_one().child(child).into_child("branch"),
        spec::<Owner>,
    ];
    for outage in [Outage::Fails, Outage::Hangs, Outage::Panics] {
        for (index, parent) in parents.iter().enumerate() {
            for shop in Shop::all() {
                let child = patient(parent(shop.child.clone()));
                Supervisor::one_for_one().child(child).start(&shop.node).await.unwrap();
                let producer = shop.begin(outage).await;

                sleep(31 * SECOND).await;
                assert!(
                    shop.node.problems().iter().any(|problem| problem.kind == "LongWaitForStart")
                );
                sleep(200 * SECOND).await;
                assert!(!producer.is_finished(), "{outage:?} {index}");

                *shop.database.outage.lock() = None;
                producer.await.unwrap().unwrap();
                assert_eq!(shop.orders.count().await, Ok(1000), "{outage:?} {index}");
                assert!(shop.database.rows.lock().is_sorted());
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn casts_become_dead_letters_at_once_when_their_child_cannot_return() {
    for outage in [Outage::Fails, Outage::Hangs] {
        for end in ["removal", "giving up", "kill", "shutdown"] {
            for shop in Shop::all() {
                let supervisor = Supervisor::one_for_one().intensity(4, 1000 * SECOND);
                let supervisor =
                    supervisor.child(patient(shop.child.clone())).start(&shop.node).await.unwrap();
                let letters = shop.node.dead_letters();
                let producer = shop.begin(outage).await;
                sleep(2 * SECOND).await;

                match end {
                    "removal" => {
                        supervisor.terminate_child("orders".into()).await.unwrap().unwrap();
                        supervisor.delete_child("orders".into()).await.unwrap().unwrap();
                    }
                    "giving up" => drop(shop.node.monitor(&supervisor).await),
                    "kill" => shop.node.kill(&supervisor),
                    _ => shop.node.shutdown().await,
                }
                sleep(SECOND / 10).await;
                assert_eq!(letters.len(), 256, "{outage:?} {end}");
                assert_eq!(producer.await.unwrap(), Err(CastError::NoProc));
                sleep(100 * SECOND).await;
                assert_eq!(letters.len(), 256);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn casts_for_a_terminated_child_expire() {
    for shop in Shop::all() {
        let supervisor =
            Supervisor::one_for_one().child(shop.child).start(&shop.node).await.unwrap();
        supervisor.terminate_child("orders".into()).await.unwrap().unwrap();
        let letters = shop.node.dead_letters();
        shop.orders.add(0).unwrap();

        sleep(29 * SECOND).await;
        assert!(letters.is_empty());
        sleep(2 * SECOND).await;
        assert_eq!(letters.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn casts_outlast_the_termination_and_restart_of_a_branch() {
    for shop in Shop::all() {
        let branch = Supervisor::one_for_one().child(patient(shop.child.clone()));
        let root = Supervisor::one_for_one().child(branch.into_child("branch"));
        let root = root.start(&shop.node).await.unwrap();
        let producer = shop.begin(Outage::Fails).await;
        sleep(2 * SECOND).await;

        root.terminate_child("branch".into()).await.unwrap().unwrap();
        sleep(2 * SECOND).await;
        *shop.database.outage.lock() = None;
        root.restart_child("branch".into()).await.unwrap().unwrap();

        producer.await.unwrap().unwrap();
        assert_eq!(shop.orders.count().await, Ok(1000));
    }
}

#[tokio::test(start_paused = true)]
async fn casts_outlast_the_termination_of_a_branch_that_has_given_up() {
    for shop in Shop::all() {
        let branch = Supervisor::one_for_one().child(shop.child.clone());
        let root = Supervisor::one_for_one().child(patient(branch.into_child("branch")));
        let root = root.start(&shop.node).await.unwrap();
        let producer = shop.begin(Outage::Fails).await;
        sleep(2 * SECOND).await;

        root.terminate_child("branch".into()).await.unwrap().unwrap();
        sleep(2 * SECOND).await;
        *shop.database.outage.lock() = None;
        root.restart_child("branch".into()).await.unwrap().unwrap();

        producer.await.unwrap().unwrap();
        assert_eq!(shop.orders.count().await, Ok(1000));
    }
}

struct Greeter(u32);

#[actor(crate = starlings_runtime)]
impl Greeter {
    async fn init(other: &'static str, cx: &mut Cx<Self>) -> Self {
        let other = cx.node().get::<Self>(other);
        for _ in 0..1000 {
            other.waiting().greet().await.unwrap();
        }
        if other.pid().await.unwrap() == cx.pid() {
            assert!(matches!(other.count().await, Err(RefError::Call(CallError::BadMessage(_)))));
        }
        Self(0)
    }

    #[cast]
    fn greet(&mut self) {
        self.0 += 1;
    }

    #[call]
    fn count(&self) -> u32 {
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn an_init_that_casts_to_a_starting_actor_does_not_wait_for_that_start() {
    let node = node("a@h");
    let start = async |name: &str, other| node.spawn::<Greeter>(other).name(name).await.unwrap();
    tokio::join!(start("one", "two"), start("two", "one"), start("own", "own"));
    for name in ["one", "two", "own"] {
        assert_eq!(node.get::<Greeter>(name).count().await, Ok(1000));
    }
}

#[tokio::test(start_paused = true)]
async fn waiting_senders_take_turns_and_are_woken_only_for_their_own() {
    let [shop, _] = Shop::all();
    let send = |order| {
        let orders = shop.orders.clone();
        tokio::spawn(async move {
            let mut cast = pin!(async { orders.waiting().add(order).await.unwrap() });
            let mut poll_count = 0;
            poll_fn(|task| {
                poll_count += 1;
                cast.as_mut().poll(task)
            })
            .await;
            poll_count
        })
    };
    let mut senders = Vec::from_iter((0..5000).map(send));
    sleep(SECOND).await;
    senders.drain(256..300).for_each(|sender| sender.abort());

    Supervisor::one_for_one().child(shop.child).start(&shop.node).await.unwrap();
    for sender in senders {
        assert!(sender.await.unwrap() <= 3);
    }
    shop.orders.count().await.unwrap();
    assert_eq!(*shop.database.rows.lock(), Vec::from_iter((0..256).chain(300..5000)));
}

/// Sequence: more senders than the queue has room for begin to wait, and their futures are kept without being polled.
#[tokio::test(start_paused = true)]
async fn waiting_casts_that_are_not_polled_hold_up_no_other_sender() {
    let [shop, _] = Shop::all();
    (0..256).try_for_each(|order| shop.orders.add(order)).unwrap();
    let send = |order| {
        let orders = shop.orders.clone();
        Box::pin(async move { orders.waiting().add(order).await.unwrap() })
    };
    let mut kept = Vec::from_iter((258..600).map(send));
    for cast in &mut kept {
        timeout(SECOND / 100, cast).await.unwrap_err();
    }
    let behind = tokio::spawn(send(256));

    Supervisor::one_for_one().child(shop.child.clone()).start(&shop.node).await.unwrap();
    timeout(SECOND, behind).await.unwrap().unwrap();
    timeout(SECOND, send(257)).await.unwrap();
    for cast in kept {
        cast.await;
    }
    assert_eq!(shop.orders.count().await, Ok(600));
}
