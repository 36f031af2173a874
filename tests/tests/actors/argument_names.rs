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
    fn set(&self, _first: u32, _second: u8, _third: String) {}
}

#[tokio::test(start_paused = true)]
async fn an_unused_argument_may_be_named_like_a_remote_function() {
    let node = node("a@h");
    let forum = node.spawn::<Forum>(0).await.unwrap();
    forum.cast(ForumMessage::Set { status: 2, unused_1: 3, reply: String::new() }).unwrap();
    assert_eq!(forum.get(2).await, Ok(1));
    assert_eq!(Forum::methods()[0].key, Plain::methods()[0].key);
}

struct Keywords;

#[actor(crate = starlings_runtime, name = "keywords")]
impl Keywords {
    fn init(_fn: u8) -> Self {
        Self
    }
    #[cast]
    fn set(&self, _type: u8, _0x: u8, _gen: u8) {}
    #[call]
    fn get(&self, _1st: u8) {}
}

#[tokio::test(start_paused = true)]
async fn an_argument_keeps_its_underscore_if_the_rest_is_no_identifier() {
    let node = node("a@h");
    let actor = node.spawn::<Keywords>(0).await.unwrap();
    actor.cast(KeywordsMessage::Set { _type: 1, _0x: 2, r#gen: 3 }).unwrap();
    assert_eq!(actor.get(1).await, Ok(()));
}
