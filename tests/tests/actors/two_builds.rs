//! Two builds of one actor side by side, which exchange their messages by name.

use serde::{Deserialize, Serialize};
use starlings_runtime::internal::names::Broadcast;
use starlings_runtime::{CallError, CastError, Node, Pid, SpawnError, actor};

use crate::bridge::Bridge;
use crate::captured_log::{Log, lines_containing};
use crate::fixture::{empty_parts, eventually, node, node_with};

/// The first build of the program.
mod first {
    use super::*;

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(super) struct Order {
        pub(super) item: String,
        pub(super) count: u16,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) struct Purge {
        pub(super) days: u32,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) struct Euros(pub(super) u32);

    #[derive(Serialize, Deserialize)]
    pub(super) enum Payment {
        Cash,
    }

    #[derive(Debug, Default)]
    pub(super) struct Till(Vec<String>);

    #[actor(name = "test.till", crate = starlings_runtime)]
    impl Till {
        fn init(first: Order) -> Self {
            Self(vec![first.item])
        }

        #[cast]
        fn sell(&mut self, order: Order) {
            self.0.push(format!("{} {}", order.count, order.item));
        }

        #[call]
        fn transfer(&self, from: String, to: String) -> Order {
            Order { item: format!("{from} pays {to}"), count: 1 }
        }

        #[cast]
        fn purge(&mut self, _purge: Purge) {
            self.0.clear();
        }

        #[call]
        fn balance(&mut self) -> Euros {
            self.0.clear();
            Euros(5)
        }

        #[cast]
        fn pay(&mut self, _payment: Payment) {
            self.0.push("paid".to_owned());
        }

        #[call]
        fn sold(&self) -> Vec<String> {
            self.0.clone()
        }
    }
}

/// The second build. `purge` and `balance` have changed their meaning, and `reset` is new.
mod second {
    use super::*;

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    pub(super) struct Order {
        pub(super) note: Option<String>,
        pub(super) count: u32,
        pub(super) item: String,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) struct Purge {
        pub(super) days: u32,
        pub(super) is_dry_run: bool,
    }

    #[derive(Serialize, Deserialize)]
    pub(super) struct Cents(pub(super) u32);

    #[derive(Serialize, Deserialize)]
    pub(super) enum Payment {
        Card,
        Cash,
    }

    #[derive(Debug, Default)]
    pub(super) struct Till(Vec<String>);

    #[actor(name = "test.till", crate = starlings_runtime)]
    impl Till {
        fn init(first: Order) -> Self {
            Self(vec![first.item])
        }

        #[cast]
        fn sell(&mut self, buyer: Option<String>, order: Order) {
            self.0.push(format!("{} {} to {buyer:?}", order.count, order.item));
        }

        #[call]
        fn transfer(&self, to: String, from: String) -> Order {
            Order { note: Some("thanks".to_owned()), item: format!("{from} pays {to}"), count: 1 }
        }

        #[cast]
        fn purge(&mut self, _purge: Purge) {}

        #[call]
        fn balance(&mut self) -> Cents {
            Cents(500)
        }

        #[cast]
        fn pay(&mut self, _payment: Payment) {}

        #[cast]
        fn reset(&mut self) {}

        #[call]
        fn sold(&self) -> Vec<String> {
            self.0.clone()
        }
    }
}

/// A build under another name, for a node that has both.
struct Renamed(u32);

#[actor(name = "test.till.2", crate = starlings_runtime)]
impl Renamed {
    fn init(float: u32) -> Self {
        Self(float)
    }

    #[call]
    fn sold(&self) -> u32 {
        self.0
    }
}

/// The first build, except for the argument of `init`.
struct Retyped;

#[actor(name = "test.till", crate = starlings_runtime)]
impl Retyped {
    fn init(_first: second::Purge) -> Self {
        Self
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Thread {
    replies: Vec<Self>,
}

struct Forum;

#[actor(name = "test.forum", crate = starlings_runtime)]
impl Forum {
    fn init() -> Self {
        Self
    }

    #[call]
    fn post(&self, _thread: Thread) {}

    #[call]
    fn read(&self, depth: usize) -> Thread {
        thread(depth)
    }
}

/// Returns a value with twice as many levels.
fn thread(depth: usize) -> Thread {
    (1..depth).fold(Thread::default(), |reply, _| Thread { replies: vec![reply] })
}

fn two_builds() -> (Node, Node, Bridge) {
    let old = node_with::<first::Till>("old@h");
    let new = node_with::<second::Till>("new@h");
    let bridge = Bridge::between(&old, &new);
    (old, new, bridge)
}

fn tea(count: u32) -> second::Order {
    second::Order { note: Some("hot".to_owned()), count, item: "tea".to_owned() }
}

#[track_caller]
fn assert_refused(sent: Result<(), CastError>, text: &str) {
    assert!(matches!(&sent, Err(CastError::BadMessage(why)) if why.contains(text)), "{sent:?}");
}

/// Accepts none of the samples with which types are traced.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Sku(String);

impl TryFrom<String> for Sku {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("sku-") { Ok(Self(text)) } else { Err("no SKU") }
    }
}

/// Loses its value if it is sent by name.
#[derive(Serialize, Deserialize)]
#[serde(rename_all(serialize = "camelCase"))]
struct Stock {
    daily_limit: Option<u32>,
}

struct Shelf;

#[actor(name = "test.shelf", crate = starlings_runtime)]
impl Shelf {
    fn init() -> Self {
        Self
    }

    #[call]
    fn limit(&self, line: (Sku, Stock)) -> Option<u32> {
        line.1.daily_limit
    }
}

#[tokio::test(start_paused = true)]
async fn equal_builds_use_positions_although_a_part_cannot_be_traced() {
    let (here, there) = (node_with::<Shelf>("a@h"), node_with::<Shelf>("b@h"));
    let _bridge = Bridge::between(&here, &there);
    let shelf = here.on(there.name()).spawn::<Shelf>(()).await.unwrap();
    let line = (Sku("sku-1".to_owned()), Stock { daily_limit: Some(9) });
    assert_eq!(shelf.limit(line).await, Ok(Some(9)));
}

// promise: message.schema
#[tokio::test(start_paused = true)]
async fn a_newer_build_reads_the_messages_of_an_older_one() {
    use first::{Order, Till, TillMethods as _};
    let (old, new, _bridge) = two_builds();
    let order = |item: &str| Order { item: item.to_owned(), count: 1 };
    let till = old.on(new.name()).spawn::<Till>(order("float")).await.unwrap();

    till.sell(order("tea")).unwrap();
    assert_eq!(till.sold().await.unwrap(), ["float", "1 tea to None"]);
    assert_eq!(till.transfer("ada".into(), "bob".into()).await, Ok(order("ada pays bob")));
}

// promise: message.schema
#[tokio::test(start_paused = true)]
async fn an_older_build_reads_the_messages_of_a_newer_one() {
    use second::{Till, TillMethods as _};
    let (old, new, _bridge) = two_builds();
    let till = new.on(old.name()).spawn::<Till>(tea(1)).await.unwrap();

    till.sell(Some("ada".to_owned()), tea(2)).unwrap();
    assert_eq!(till.sold().await.unwrap(), ["tea", "2 tea"]);
    let receipt = till.transfer("bob".into(), "ada".into()).await.unwrap();
    assert_eq!((&*receipt.item, receipt.note), ("ada pays bob", None));
}

// promise: message.schema
#[tokio::test(start_paused = true)]
async fn what_the_receiver_cannot_read_fails_at_the_sender() {
    use second::{Payment, Purge, Till, TillMethods as _};
    let (old, new) = (node("old@h"), node("new@h"));
    let _bridge = Bridge::between(&old, &new);
    let there = old.spawn::<first::Till>(first::Order::default()).await.unwrap();
    let till: Pid<Till> = new.pid(there.any());
    till.sold().await.unwrap();

    assert_refused(till.purge(Purge { days: 1, is_dry_run: true }), "`purge.is_dry_run`");
    assert_refused(till.sell(None, tea(1 << 16)), "`order.count` must fit the receiver's u16");
    assert_refused(till.pay(Payment::Card), "`payment.Card`");
    assert_refused(till.reset(), "no method");
    let balance = till.balance().await.map(|cents| cents.0);
    assert!(matches!(&balance, Err(CallError::BadMessage(why)) if why.contains("Euros")));

    till.pay(Payment::Cash).unwrap();
    assert_eq!(till.sold().await.unwrap(), ["", "paid"]);
    assert_eq!(old.counters().read().refused, 0);
}

/// Goal: a message that is sent before the receiver's announcement has arrived is compared too.
// promise: message.schema
#[tokio::test(start_paused = true)]
async fn before_the_announcement_the_receiver_refuses_counts_and_logs() {
    use second::{Purge, Till, TillMethods as _};
    let log = Log::default();
    let _listening = log.listen();
    let (old, new) = (node("old@h"), node("new@h"));
    let bridge = Bridge::between(&old, &new);
    bridge.hold(&old);
    let there = old.spawn::<first::Till>(first::Order::default()).await.unwrap();
    let till: Pid<Till> = new.pid(there.any());

    till.purge(Purge { days: 1, is_dry_run: true }).unwrap();
    let balance = till.balance().send();
    till.sell(None, tea(2)).unwrap();
    let refusals = || lines_containing(&log, "refused a message that this build cannot read");
    eventually("two refusals", async || refusals().len() == 2).await;
    assert_eq!(old.counters().read().refused, 1, "the cast");
    bridge.release(&old);

    assert!(matches!(balance.await, Err(CallError::BadMessage(_))));
    assert_eq!(till.sold().await.unwrap(), ["", "2 tea"], "neither handler has run");
    let lines = refusals();
    for field in ["test.till", "method=\"purge\"", "peer=new@h", "is_dry_run"] {
        assert!(lines[0].contains(field), "{lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broadcast_fails_if_none_of_its_nodes_can_read_it() {
    use second::{Purge, Till, TillMessage, TillMethods as _};
    let (old, new, _bridge) = two_builds();
    new.on(old.name()).spawn::<Till>(tea(1)).await.unwrap().sold().await.unwrap();

    let purge = TillMessage::Purge { purge: Purge { days: 1, is_dry_run: true } };
    let encode = |nodes: &[&Node]| {
        let mut readers = nodes.iter().map(|node| node.instance());
        Broadcast::for_nodes::<Till>(&new, &mut readers, &purge).map(drop)
    };
    assert_refused(encode(&[&old]), "`purge.is_dry_run`");
    assert_eq!(encode(&[&old, &new]), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_spawn_with_other_required_fields_is_refused_and_logged() {
    let log = Log::default();
    let _listening = log.listen();
    let (old, new, _bridge) = two_builds();

    let purge = second::Purge { days: 1, is_dry_run: true };
    let spawned = new.on(old.name()).spawn::<Retyped>(purge).await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
    assert_eq!(lines_containing(&log, "method=\"init\"").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_runs_two_versions_of_an_actor_under_two_names() {
    let other = node_with::<first::Till>("other@h");
    let mut parts = empty_parts("both@h", 1);
    parts.add_spawnable::<first::Till>().unwrap();
    parts.add_spawnable::<Renamed>().unwrap();
    let both = parts.start();
    let _bridge = Bridge::between(&other, &both);

    let place = other.on(both.name());
    let old = place.spawn::<first::Till>(first::Order::default()).await.unwrap();
    let new = place.spawn::<Renamed>(7).await.unwrap();
    assert_eq!(first::TillMethods::sold(&old).await, Ok(vec![String::new()]));
    assert_eq!(RenamedMethods::sold(&new).await, Ok(7));

    let refused = RenamedMethods::sold(&other.pid::<Renamed>(old.any())).await;
    assert!(matches!(refused, Err(CallError::BadMessage(_))), "{refused:?}");
}

// promise: message.depth: An argument or a reply with up to 256 levels arrives, and a deeper one is refused.
#[tokio::test(start_paused = true)]
async fn a_value_beyond_256_levels_is_refused_by_its_encoder() {
    let (a, b) = (node("a@h"), node_with::<Forum>("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let forum = a.on(b.name()).spawn::<Forum>(()).await.unwrap();

    assert_eq!(forum.post(thread(128)).await, Ok(()));
    assert_eq!(forum.read(128).await.map(drop), Ok(()));
    for depth in [129, 2000] {
        for answer in [forum.post(thread(depth)).await, forum.read(depth).await.map(drop)] {
            let is_refused =
                matches!(&answer, Err(CallError::BadMessage(why)) if why.contains("256"));
            assert!(is_refused, "{answer:?}");
        }
    }
}
