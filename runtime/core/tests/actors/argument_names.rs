//! The names that `#[actor]` derives from arguments collide with none of the program's items.

use starlings_runtime::{Cx, ExitReason, Remote as _, actor, remote};

use crate::fixture::node;

#[remote(crate = starlings_runtime)]
fn status() -> u32 {
    1
}

#[remote(crate = starlings_runtime)]
fn unused_1() {}

struct Forum;

#[actor(crate = starlings_runtime, name = "forum")]
impl Forum {
    fn init(_status: u32) -> Self {
        Self
    }
    #[cast]
    #[evolve(1)]
    fn set(&self, _status: u32, _: u8, reply: String) {
        drop(reply);
    }
    #[call]
    fn get(&self, _status: u32, _cx: &mut Cx<Self>) -> u32 {
        unused_1::here();
        status::here()
    }
    #[info]
    fn event(&self, _status: u32) {}
    fn terminate(&mut self, _status: &ExitReason) {}
}

/// The same cast with other names for its arguments.
struct Plain;

#[actor(crate = starlings_runtime, name = "forum")]
impl Plain {
    fn init() -> Self {
        Self
    }
    #[cast]
    #[evolve(1)]
    fn set(&self, _first: u32) {}
}

#[tokio::test]
async fn an_unused_argument_may_be_named_like_a_remote_function() {
    let node = node("a@h");
    let forum = node.spawn::<Forum>(0).await.unwrap();
    forum.cast(ForumMessage::Set { status: 2, unused_1: 3, reply: String::new() }).unwrap();
    assert_eq!(forum.get(2).await, Ok(1));
    assert_eq!(Forum::methods()[0].key, Plain::methods()[0].key);
}
