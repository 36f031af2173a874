//! Each verdict on a message is compared with what two nodes do that have the two builds.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::runtime::{RunError, Spawnable};
use starlings_testing::Verdict::{Breaks, Compatible, Misread, OldBuildsCannotRead};
use starlings_testing::{SchemaChange, SchemaError, Schemas};

use crate::schemas::{Iban, assert_worst, builder, changes, iban};

/// One build of the actor `shop.till`.
macro_rules! till {
    ($build:ident $(, $option:ident)? { $($methods:tt)* }) => {
        mod $build {
            use super::*;

            pub(super) struct Till;

            #[actor(name = "shop.till" $(, $option = true)?)]
            impl Till {
                fn init() -> Self {
                    Self
                }
                $($methods)*
            }
        }
    };
}

#[derive(Serialize, Deserialize)]
struct Order<Id, Cents> {
    id: Id,
    cents: Cents,
}

#[derive(Serialize, Deserialize)]
struct Cents(u32);

#[derive(Serialize, Deserialize)]
struct Euros(u32);

till!(first { #[call] fn sell(&self, order: Order<u64, u32>) -> String { order.cents.to_string() } });
till!(signed { #[call] fn sell(&self, order: Order<u64, i32>) -> String { order.cents.to_string() } });
till!(renamed { #[call] fn vend(&self, order: Order<u64, u32>) -> String { order.cents.to_string() } });
till!(silent { #[cast] fn sell(&self, _order: Order<u64, u32>) {} });
till!(extended {
    #[call] fn count(&self) -> u32 { 0 }
    #[call] fn sell(&self, sale: Order<u64, u32>) -> String { sale.cents.to_string() }
});
till!(validated { #[call] fn sell(&self, order: Order<Iban, u32>) -> String { order.cents.to_string() } });
till!(validated_signed { #[call] fn sell(&self, order: Order<Iban, i32>) -> String { order.cents.to_string() } });
till!(paired { #[call] fn sell(&self, order: (Iban, u32)) -> String { order.1.to_string() } });
till!(paired_signed { #[call] fn sell(&self, order: (Iban, i32)) -> String { order.1.to_string() } });
till!(evolving { #[call] fn sell(&self, cents: u32) -> u32 { cents } });
till!(tipped { #[call] fn sell(&self, cents: u32, tip: Option<u32>) -> u32 { cents + tip.unwrap_or(0) } });
till!(tipped_text { #[call] fn sell(&self, cents: u32, tip: Option<String>) -> u32 { drop(tip); cents } });
till!(always_tipped { #[call] fn sell(&self, cents: u32, tip: u32) -> u32 { cents + tip } });
till!(in_cents { #[call] fn sell(&self, price: Cents) -> u32 { price.0 } });
till!(in_euros { #[call] fn sell(&self, price: Euros) -> u32 { price.0 } });
till!(ordered { #[call] fn sell(&self, count: u32, cents: u32) -> String { format!("{count} at {cents}") } });
till!(swapped { #[call] fn sell(&self, cents: u32, count: u32) -> String { format!("{count} at {cents}") } });

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Refusal {
    Closed,
}

mod later {
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    pub(super) enum Refusal {
        Jammed,
        Closed,
    }
}

till!(named, evolve { #[call] fn sell(&self, count: u32, cents: u32) -> String { format!("{count} at {cents}") } });
till!(named_noted, evolve {
    #[call] fn sell(&self, note: Option<u8>, cents: u32, count: u32) -> String { format!("{count} at {cents}, {note:?}") }
});
till!(named_tipped, evolve { #[call] fn sell(&self, count: u32, cents: u32, _tip: u32) -> String { format!("{count} at {cents}") } });
till!(named_text, evolve { #[call] fn sell(&self, count: u32, cents: String) -> String { cents + &count.to_string() } });
till!(refusing, evolve { #[call] fn open(&self, _is_jammed: bool) -> Refusal { Refusal::Closed } });
till!(jamming, evolve {
    #[call] fn open(&self, is_jammed: bool) -> later::Refusal { if is_jammed { later::Refusal::Jammed } else { later::Refusal::Closed } }
});

struct Numbered;

#[actor(name = "shop.till")]
impl Numbered {
    fn init(_number: u8) -> Self {
        Self
    }
}

#[remote(name = "shop.total")]
fn total(prices: Vec<u32>) -> u32 {
    prices.iter().sum()
}

#[remote(name = "shop.total")]
fn wide_total(prices: Vec<u32>) -> u64 {
    prices.into_iter().map(u64::from).sum()
}

fn lock<A: Spawnable>() -> Schemas {
    Schemas::of(&builder().spawnable::<A>())
}

fn verdicts<Old: Spawnable, New: Spawnable>() -> Vec<SchemaChange> {
    changes(&lock::<Old>(), &lock::<New>())
}

/// Two connected nodes. The server has what `configure` adds.
struct Nodes {
    client: Node,
    server: Node,
}

impl Nodes {
    async fn start(configure: impl FnOnce(NodeBuilder) -> NodeBuilder) -> Self {
        let network = MemoryNetwork::default();
        let builder = |name: &str| {
            let builder = Node::builder(&format!("{name}@test")).cookie("the cookie of the tests");
            builder.pipe(network.pipe(name)).listen(format!("memory:{name}")).without_own_threads()
        };
        let client = builder("client").start().await.unwrap();
        let server = configure(builder("server")).start().await.unwrap();
        client.connect(server.name(), server.address().as_deref()).await.unwrap();
        Self { client, server }
    }
}

/// Starts a `Server` on one node, and returns the pid that another node has of it, whose build has a `Client` instead.
async fn across<Client: Spawnable, Server: Spawnable<Args = ()>>() -> Pid<Client> {
    let Nodes { client, server } = Nodes::start(NodeBuilder::spawnable::<Server>).await;
    client.pid(server.spawn::<Server>(()).await.unwrap().any())
}

#[track_caller]
fn assert_bad_message<T: std::fmt::Debug>(answer: Result<T, CallError>) {
    assert!(matches!(answer, Err(CallError::BadMessage(_))), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn an_added_method_and_a_renamed_argument_are_compatible() {
    use extended::TillMethods;
    let changes = verdicts::<first::Till, extended::Till>();
    assert_worst(&changes, Compatible, "shop.till count: was added");
    assert!(changes.iter().any(|change| change.to_string().starts_with("shop.till sell, sale")));
    let old = across::<extended::Till, first::Till>().await;
    assert_eq!(old.sell(Order { id: 1, cents: 5 }).await.unwrap(), "5");
}

#[tokio::test(start_paused = true)]
async fn an_optional_argument_can_be_appended_and_removed() {
    let appended = verdicts::<evolving::Till, tipped::Till>();
    assert_worst(&appended, Compatible, "shop.till sell, tip: was added");
    let removed = verdicts::<tipped::Till, evolving::Till>();
    assert_worst(&removed, Compatible, "shop.till sell, tip: was removed");
    let old = across::<tipped::Till, evolving::Till>().await;
    assert_eq!(tipped::TillMethods::sell(&old, 5, Some(1)).await.unwrap(), 5);
    let new = across::<evolving::Till, tipped::Till>().await;
    assert_eq!(evolving::TillMethods::sell(&new, 5).await.unwrap(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_retyped_optional_argument_breaks_the_upgrade() {
    use tipped_text::TillMethods;
    let changes = verdicts::<tipped::Till, tipped_text::Till>();
    let text = "shop.till sell, tip: from an old build, it is sent as u32, but read as string";
    assert_worst(&changes, Breaks, text);
    assert_bad_message(across::<tipped_text::Till, tipped::Till>().await.sell(5, None).await);
}

#[tokio::test(start_paused = true)]
async fn a_new_required_argument_and_another_newtype_break_the_upgrade() {
    let changes = verdicts::<evolving::Till, always_tipped::Till>();
    assert_worst(&changes, Breaks, "shop.till sell, tip: from an old build, it is required");
    let old = across::<always_tipped::Till, evolving::Till>().await;
    assert_bad_message(always_tipped::TillMethods::sell(&old, 5, 1).await);

    assert_worst(&verdicts::<in_euros::Till, in_cents::Till>(), Breaks, "shop.till sell, price");
    let old = across::<in_cents::Till, in_euros::Till>().await;
    assert_bad_message(in_cents::TillMethods::sell(&old, Cents(500)).await);
}

#[tokio::test(start_paused = true)]
async fn a_field_that_cannot_hold_all_old_values_breaks_the_upgrade() {
    use first::TillMethods;
    let text = "shop.till sell, order.cents: from an old build, it must fit the receiver's i32";
    assert_worst(&verdicts::<first::Till, signed::Till>(), Breaks, text);
    let new = across::<first::Till, signed::Till>().await;
    assert_eq!(new.sell(Order { id: 1, cents: 5 }).await.unwrap(), "5");
    assert_bad_message(new.sell(Order { id: 1, cents: u32::MAX }).await);
}

#[tokio::test(start_paused = true)]
async fn a_renamed_method_breaks_the_upgrade() {
    use first::TillMethods;
    let text = "shop.till sell: was removed or renamed; new nodes answer BadMessage";
    assert_worst(&verdicts::<first::Till, renamed::Till>(), Breaks, text);
    let new = across::<first::Till, renamed::Till>().await;
    assert_bad_message(new.sell(Order { id: 1, cents: 5 }).await);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_becomes_a_cast_breaks_the_upgrade() {
    use first::TillMethods;
    let changes = verdicts::<first::Till, silent::Till>();
    assert_worst(&changes, Breaks, "shop.till sell: call became cast");
    let new = across::<first::Till, silent::Till>().await;
    assert_bad_message(new.sell(Order { id: 1, cents: 5 }).await);
}

#[tokio::test(start_paused = true)]
async fn a_field_after_a_validated_one_is_compared_without_a_sample() {
    use validated_signed::TillMethods;
    let changes = verdicts::<validated::Till, validated_signed::Till>();
    assert_worst(&changes, Breaks, "shop.till sell, order.cents: from an old build");
    let old = across::<validated_signed::Till, validated::Till>().await;
    assert_bad_message(old.sell(Order { id: iban(), cents: -5 }).await);
}

#[tokio::test(start_paused = true)]
async fn a_sample_reveals_a_tuple_element_that_nodes_misread() {
    use paired::TillMethods;
    let error = lock::<paired::Till>().accept(tempfile::tempdir().unwrap().path().join("lock"));
    assert!(matches!(error, Err(SchemaError::NeedsSample { unseen, .. }) if unseen == "`order.1`"));

    let old = lock::<paired::Till>().sample((iban(), 1_u32));
    let new = lock::<paired_signed::Till>().sample((iban(), 1_i32));
    assert_worst(&changes(&old, &new), Breaks, "shop.till sell, order.1: u32 became i32");
    let new = across::<paired::Till, paired_signed::Till>().await;
    assert_eq!(new.sell((iban(), 1001)).await.unwrap(), "-501");
}

#[tokio::test(start_paused = true)]
async fn swapped_arguments_of_one_type_keep_their_meaning() {
    use ordered::TillMethods;
    let changes = verdicts::<ordered::Till, swapped::Till>();
    assert_worst(&changes, Compatible, "shop.till sell: the order");
    let new = across::<ordered::Till, swapped::Till>().await;
    assert_eq!(new.sell(2, 500).await.unwrap(), "2 at 500");
}

#[tokio::test(start_paused = true)]
async fn changed_arguments_of_init_break_the_upgrade() {
    let changes = verdicts::<Numbered, first::Till>();
    let text = "spawn shop.till, number: from an old build, it is no `Option`";
    assert_worst(&changes, Breaks, text);
    let Nodes { client, server } = Nodes::start(NodeBuilder::spawnable::<Numbered>).await;
    let spawned = client.on(server.name()).spawn::<first::Till>(()).await;
    assert!(matches!(spawned, Err(SpawnError::BadArguments(_))), "{spawned:?}");
}

#[tokio::test(start_paused = true)]
async fn a_type_or_function_that_is_not_registered_any_more_breaks_the_upgrade() {
    let old = Schemas::of(&builder().spawnable::<first::Till>().function(total));
    let changes = changes(&old, &Schemas::of(&builder()).actor::<first::Till>());
    let texts: Vec<_> = changes.iter().map(ToString::to_string).collect();
    let expected = [
        "function shop.total: was removed or renamed; new nodes answer NotRunnable",
        "spawn shop.till: was removed or renamed; new nodes answer NotSpawnable",
    ];
    assert_eq!(texts, expected);
    let Nodes { client, server } = Nodes::start(|builder| builder).await;
    let new = client.on(server.name());
    assert!(matches!(new.run(total, vec![1]).await, Err(RunError::NotRunnable { .. })));
    assert!(matches!(new.spawn::<first::Till>(()).await, Err(SpawnError::NotSpawnable { .. })));
}

#[tokio::test(start_paused = true)]
async fn old_builds_cannot_read_all_values_of_a_wider_output() {
    let old = Schemas::of(&builder().function(total));
    let changes = changes(&old, &Schemas::of(&builder().function(wide_total)));
    assert_worst(&changes, OldBuildsCannotRead, "function shop.total, reply: from this build");
    let Nodes { client, server } = Nodes::start(|builder| builder.function(wide_total)).await;
    assert_eq!(client.on(server.name()).run(total, vec![1]).await, Ok(1));
    let output = client.on(server.name()).run(total, vec![u32::MAX, 1]).await;
    assert!(matches!(output, Err(RunError::BadOutput(_))), "{output:?}");
}

#[test]
fn two_types_with_one_name_are_refused_but_one_type_may_be_added_twice() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let both_spawnable = Schemas::of(&builder().spawnable::<first::Till>().spawnable::<Numbered>());
    for schemas in [both_spawnable, lock::<first::Till>().actor::<Numbered>()] {
        let error = schemas.accept(&path).unwrap_err().to_string();
        assert!(
            error.ends_with("Numbered are both named \"shop.till\": rename one of them"),
            "{error}"
        );
    }
    assert_eq!(changes(&lock::<first::Till>(), &lock::<first::Till>().actor::<first::Till>()), []);
}

#[tokio::test(start_paused = true)]
async fn with_evolve_arguments_can_move_and_optional_ones_can_come_and_go() {
    let added = verdicts::<named::Till, named_noted::Till>();
    assert_worst(&added, Compatible, "shop.till sell");
    assert!(
        added.iter().any(|it| it.to_string() == "shop.till sell, note: was added"),
        "{added:#?}"
    );
    assert_worst(&verdicts::<named_noted::Till, named::Till>(), Compatible, "shop.till sell");
    let new = across::<named::Till, named_noted::Till>().await;
    assert_eq!(named::TillMethods::sell(&new, 2, 5).await.unwrap(), "2 at 5, None");
    let old = across::<named_noted::Till, named::Till>().await;
    assert_eq!(named_noted::TillMethods::sell(&old, Some(1), 5, 2).await.unwrap(), "2 at 5");
}

#[tokio::test(start_paused = true)]
async fn with_evolve_old_builds_fail_only_on_the_new_variant() {
    use refusing::TillMethods;
    let changes = verdicts::<refusing::Till, jamming::Till>();
    assert_worst(&changes, OldBuildsCannotRead, "shop.till open");
    let new = across::<refusing::Till, jamming::Till>().await;
    assert_eq!(new.open(false).await, Ok(Refusal::Closed));
    assert_bad_message(new.open(true).await);
}

#[tokio::test(start_paused = true)]
async fn with_evolve_an_argument_of_another_type_breaks() {
    use named::TillMethods;
    assert_worst(&verdicts::<named::Till, named_text::Till>(), Breaks, "shop.till sell, cents");
    assert_bad_message(across::<named::Till, named_text::Till>().await.sell(2, 5).await);
}

#[tokio::test(start_paused = true)]
async fn evolve_is_lenient_only_if_both_builds_have_it() {
    use named_tipped::TillMethods;
    assert_worst(&verdicts::<ordered::Till, named::Till>(), Compatible, "shop.till sell");
    assert_worst(&verdicts::<ordered::Till, named_tipped::Till>(), Breaks, "shop.till sell");
    assert_bad_message(across::<named_tipped::Till, ordered::Till>().await.sell(2, 5, 1).await);

    let lenient = across::<named_tipped::Till, named::Till>().await;
    assert_eq!(lenient.sell(2, 5, 1).await.unwrap(), "2 at 5");
}

/// Goal: a file without definitions comes from a build that reads only by position.
#[test]
fn beside_release_0_1_8_no_method_may_change() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let since_0_1_8 = |old: &Schemas, new: &Schemas| {
        old.accept(&path).unwrap();
        let text = std::fs::read_to_string(&path).unwrap().replace("format 3", "format 2");
        let lines = text.split_inclusive('\n').filter(|line| !line.starts_with("  definition: "));
        std::fs::write(&path, lines.collect::<String>()).unwrap();
        new.compare(&path).unwrap()
    };

    let ordered = lock::<ordered::Till>();
    assert_worst(&since_0_1_8(&ordered, &ordered), Compatible, "shop.till sell");
    assert_worst(&since_0_1_8(&ordered, &lock::<swapped::Till>()), Misread, "shop.till sell");
    let added = since_0_1_8(&lock::<evolving::Till>(), &lock::<tipped::Till>());
    assert_worst(&added, Breaks, "shop.till sell: the arguments (cents) became (cents, tip)");
}
