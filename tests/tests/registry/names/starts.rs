//! Callers of `find_or_start` that arrive while the actor is starting.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use starlings::NamesError;
use starlings::names::Names;
use starlings::prelude::*;
use starlings::spawning::{Spawn, SpawnError};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{secs, simulate};
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::{Instant, sleep};

const NAME: &str = "lobby";

/// How often `init` has run on a node.
#[derive(Default)]
struct Starts(AtomicU64);

struct Room {
    was_named_in_init: bool,
}

#[actor(name = "names.room")]
impl Room {
    /// A negative time makes the start fail after that long.
    async fn init(seconds: i64, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().extension(Starts::default).0.fetch_add(1, SeqCst);
        let was_named_in_init = cx.node().names().find(NAME) == Some(cx.pid());
        sleep(secs(seconds.unsigned_abs())).await;
        if seconds < 0 { Err(ExitReason::error("closed")) } else { Ok(Self { was_named_in_init }) }
    }

    #[call]
    fn was_named_in_init(&self) -> bool {
        self.was_named_in_init
    }

    #[call]
    fn can_hand_on(&self, cx: &mut Cx<Self>) -> bool {
        cx.hand_on(&0).is_ok()
    }
}

fn starts(node: &Node) -> u64 {
    node.extension(Starts::default).0.load(SeqCst)
}

/// Makes twenty calls, 10 ms apart, and returns the outcome that they must all have.
async fn crowd(
    node: &Node,
    names: &Names,
    spawn: impl Fn() -> Spawn<Room>,
) -> Result<Pid<Room>, NamesError> {
    let mut calls = Vec::new();
    for _ in 0..20 {
        let (names, spawn) = (names.clone(), spawn());
        calls.push(node.task(async move { names.find_or_start(NAME, spawn).await }));
        sleep(secs(1) / 100).await;
    }

    let mut outcomes = Vec::new();
    for call in calls {
        outcomes.push(call.await.unwrap());
    }
    outcomes.dedup();
    assert_eq!(outcomes.len(), 1, "{outcomes:?}");
    outcomes.remove(0)
}

// promise: name.shared: The callers of `find_or_start` on one node share one start.
#[test]
fn the_callers_on_one_node_share_one_start() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.spawnable::<Room>()).await;
        let room = crowd(&a, &a.names(), || a.spawn(1)).await.unwrap();
        assert_eq!(starts(&a), 1);
        assert!(room.was_named_in_init().await.unwrap());
        assert!(!room.can_hand_on().await.unwrap());

        Supervisor::one_for_one().child(Names::child("rooms")).start(&a).await.unwrap();
        let in_scope = crowd(&a, &a.names_in("rooms"), || a.spawn(1)).await.unwrap();
        assert_eq!((starts(&a), a.names_in("rooms").find(NAME)), (2, Some(in_scope)));

        a.names().unregister(NAME).await.unwrap();
        let remote = crowd(&a, &a.names(), || a.on(b.name()).spawn(0)).await.unwrap();
        assert_eq!((starts(&b), a.names().find(NAME)), (1, Some(remote)));
    });
}

#[test]
fn a_failed_start_fails_all_its_callers_at_once_and_frees_the_name() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let closed = SpawnError::InitFailed(ExitReason::error("closed"));
        for (seconds, error) in [(-1, closed), (60, SpawnError::Timeout)] {
            let began = Instant::now();
            assert_eq!(crowd(&a, &a.names(), || a.spawn(seconds)).await, Err(error.into()));
            assert!(began.elapsed() < secs(6));
            assert_eq!(a.names().whereis(NAME), None);
        }

        a.names().find_or_start(NAME, a.spawn::<Room>(0).cluster_name(NAME)).await.unwrap();
        assert_eq!(starts(&a), 3);
    });
}

#[test]
fn a_start_outlasts_the_caller_that_began_it() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let names = a.names();
        let first = names.find_or_start(NAME, a.spawn::<Room>(2));
        tokio::time::timeout(secs(1), first).await.unwrap_err();

        let room = names.find_or_start(NAME, a.spawn::<Room>(2)).await.unwrap();
        assert!(room.was_named_in_init().await.unwrap());
        assert_eq!(starts(&a), 1);
    });
}

#[test]
fn a_name_that_cannot_be_claimed_starts_no_actor() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let unnamed = a.names().find_or_start("", a.spawn::<Room>(0)).await;
        assert!(matches!(unnamed, Err(NamesError::BadKey(_))));

        let without_scope = a.names_in("rooms").find_or_start(NAME, a.spawn::<Room>(0)).await;
        assert_eq!(without_scope, Err(NamesError::NoScope("rooms".to_owned())));
        assert_eq!(starts(&a), 0);
    });
}
