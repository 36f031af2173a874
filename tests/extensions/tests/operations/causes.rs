//! The errors of common mistakes name their cause, and `docs/troubleshooting.md` lists their texts.

use std::fmt::Display;

use starlings::prelude::*;
use starlings_fixtures::supervise;
use tokio::time::Instant;

const TROUBLESHOOTING: &str = include_str!("../../../../docs/troubleshooting.md");

struct Walker;

#[actor(name = "causes.walker")]
impl Walker {
    fn init(can_start: bool) -> Result<Self> {
        if can_start { Ok(Self) } else { Err(ExitReason::error("no route")) }
    }

    #[call]
    fn position(&self) {}

    #[cast]
    fn step(&self) {}
}

struct Fetcher;

#[actor(name = "causes.fetcher")]
impl Fetcher {
    fn init() -> Self {
        Self
    }
}

/// Asserts that the error and the manual both contain a symptom, whose gaps are written as `..`.
#[track_caller]
fn assert_listed(error: &dyn Display, symptom: &str) {
    let text = error.to_string();
    assert!(symptom.split("..").all(|part| text.contains(part)), "{text}");
    assert!(TROUBLESHOOTING.contains(symptom), "{symptom}");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_name_of_another_type_is_refused_at_once_on_the_node_of_its_owner() {
    let node = Node::local().await.unwrap();
    node.spawn::<Fetcher>(()).cluster_name("x").await.unwrap();
    let (walker, via) = (node.names().get::<Walker>("x"), node.names().via::<Walker>("x"));

    let began = Instant::now();
    let call = walker.position().await.unwrap_err();
    let sent_call = walker.position().send().await.unwrap_err();
    let cast = walker.step().unwrap_err();
    let via_call = via.call(WalkerMethods::position).await.unwrap_err();
    let via_cast = via.cast(WalkerMethods::step).unwrap_err();
    assert_eq!(began.elapsed().as_secs(), 0);
    assert_eq!([call.kind(), sent_call.kind()], ["Mismatch"; 2]);
    assert_eq!([cast.kind(), via_call.kind(), via_cast.kind()], ["BadMessage"; 3]);

    for error in [&call as &dyn Display, &sent_call, &cast, &via_call, &via_cast] {
        assert_listed(error, "is a .., not a ..");
        assert!(error.to_string().contains("`causes.fetcher`, not a `causes.walker`"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn spread_without_spawnable_names_the_missing_registration() {
    let node = Node::local().await.unwrap();
    let child = spec_on::<Walker>(Placement::Spread, true);
    let error = Supervisor::one_for_one().child(child).start(&node).await.unwrap_err();

    assert_listed(&error, "no available node matches the `Placement`");
    let remedy = r#""causes.walker": register that type with `spawnable`"#;
    assert!(error.to_string().contains(remedy), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_counter_that_is_read_as_another_type_asks_for_i64() {
    for builder in [Node::builder("a@h").positional_values(), Node::builder("a@h")] {
        let node = builder.start().await.unwrap();
        let cache = node.open_cache("visits").await.unwrap();
        cache.increment("home", 3).unwrap();

        let read = cache.get::<u64>("home");
        let taken = cache.take::<u64>("home");
        let updated = cache.update::<u64>("home", |count| count);
        for error in [read, taken, updated].map(Result::unwrap_err) {
            assert_listed(&error, "the key holds a counter");
            assert!(
                error.to_string().ends_with("must be read as `i64` instead of `u64`"),
                "{error}"
            );
        }
        assert_eq!(cache.get::<i64>("home"), Ok(Some(3)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_resident_differs_from_one_that_cannot_start() {
    let node = Node::local().await.unwrap();
    supervise(&node, Keyed::<Walker>::residents().into_child("walkers")).await;
    let walkers = node.keyed::<Walker>("walkers");

    let missing = walkers.get("nobody").position().await.unwrap_err();
    assert!(missing.is_no_resident());
    assert_eq!(missing.kind(), "Start");
    assert_listed(&missing, "no resident has this id");
    let missing = walkers.via("nobody").call(WalkerMethods::position).await.unwrap_err();
    assert!(missing.is_no_resident());

    walkers.start("broken", false).await.unwrap();
    let failed = walkers.get("broken").pid().await.unwrap_err();
    assert_eq!((failed.kind(), failed.is_no_resident()), ("Start", false));
}
