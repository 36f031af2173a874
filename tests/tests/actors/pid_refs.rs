//! `Ref`s to one instance, between two nodes.

use starlings_runtime::{Cx, ExitReason, Ref, actor};

use crate::bridge::Bridge;
use crate::fixture::{node, node_with};

struct Holder;

#[actor(name = "holder", crate = starlings_runtime)]
impl Holder {
    fn init(_other: Option<Ref<Self>>) -> Self {
        Self
    }

    #[cast]
    fn keep(&self, _other: Option<Ref<Self>>) {}

    #[call]
    fn own(&self, cx: &mut Cx<Self>) -> Ref<Self> {
        Ref::to(cx.pid())
    }
}

#[tokio::test(start_paused = true)]
async fn a_remote_actor_stops_with_its_last_ref_which_cannot_be_sent() {
    let (a, b) = (node("a@h"), node_with::<Holder>("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let owner = a.on(b.name()).spawn::<Holder>(None).stop_on_drop().await.unwrap();
    let error = owner.keep(Some(owner.clone())).unwrap_err();
    assert!(error.to_string().contains("only on its own node"), "{error}");

    let other = owner.own().await.unwrap();
    let down = a.monitor(&other.pid().await.unwrap());
    drop(owner);
    assert_eq!(down.await.reason, ExitReason::Shutdown);
}
