//! The deadlines of names, on one node with a paused clock.

use std::future::pending;

use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::hosting::OWNER_WAIT_MAX;
use starlings_runtime::{AnyPid, CallError, Incarnation, Node, NodeInstance, Pid, actor};
use tokio::time::Instant;

use super::conflict::{Loss, NameConflict, Policy, RESOLVE_MAX};
use crate::Registry as _;
use crate::key::Key;

struct Leader;

#[actor(crate = starlings_runtime)]
impl Leader {
    fn init() -> Self {
        Self
    }

    #[call]
    fn leads(&self) -> bool {
        true
    }
}

fn instance(name: &str) -> NodeInstance {
    NodeInstance { node: name.parse().unwrap(), incarnation: Incarnation(1) }
}

fn node() -> Node {
    NodeParts::new(instance("a@h")).start()
}

// promise: name.resolve: A conflict resolver runs only on the node of the actor that lost the name. If the resolver
// fails, that actor exits.
#[tokio::test(start_paused = true)]
async fn a_loser_whose_function_hangs_exits_anyway() {
    let node = node();
    let loser = node.spawn::<Leader>(()).await.unwrap();
    let start = Instant::now();
    let end = node.monitor(&loser);
    let winner = AnyPid::unbound(instance("b@h"), 1);
    let policy = Policy::resolve(|_, _| pending());
    let conflict = NameConflict { name: Key::of("leader"), winner };
    Loss { loser: loser.any().clone(), policy, conflict, is_by_newer: false }.apply(&node, "");
    assert_eq!(end.await.reason.kind(), "NameConflict");
    assert!(start.elapsed() >= RESOLVE_MAX && start.elapsed() < 2 * RESOLVE_MAX);
}

#[tokio::test(start_paused = true)]
async fn a_call_to_a_name_without_an_owner_fails_in_the_end() {
    let node = node();
    let start = Instant::now();
    let nobody = node.names().via::<Leader>("leader");
    assert_eq!(nobody.call(Pid::leads).await, Err(CallError::NoProc));
    assert!(start.elapsed() >= OWNER_WAIT_MAX && start.elapsed() < 2 * OWNER_WAIT_MAX);
}
