//! `Ref`s to one instance and to a local name, between two nodes.

use std::sync::Arc;

use starlings_runtime::{Cx, ExitReason, Items, Ref, SendItemError, actor};

use crate::bridge::Bridge;
use crate::fixture::{node, node_with};
use crate::named::Hanging;

struct Holder;

#[actor(name = "holder", crate = starlings_runtime)]
impl Holder {
    fn init(_other: Option<Ref<Self>>) -> Self {
        Self
    }

    #[cast]
    fn keep(&self, _other: Option<Ref<Self>>) {}

    #[call]
    fn accept(&self, _other: Ref<Self>) {}

    #[call]
    fn own(&self, cx: &mut Cx<Self>) -> Ref<Self> {
        Ref::to(cx.pid())
    }

    #[call]
    fn named(&self, cx: &mut Cx<Self>) -> Ref<Self> {
        cx.node().get("holder")
    }

    #[call(stream)]
    async fn all(&self, out: &Items<Ref<Self>>, cx: &mut Cx<Self>) -> Result<(), SendItemError> {
        out.send(cx.node().get("holder")).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_ref_to_a_local_name_is_not_sent_to_the_previous_release() {
    let (a, b) = (node("a@h"), node_with::<Holder>("b@h"));
    let _bridge = Bridge::without(".release-0.1.6", &a, &b);
    b.spawn::<Holder>(None).name("holder").await.unwrap();
    let holder = a.on(b.name()).get::<Holder>("holder");
    let by_pid = holder.own().await.unwrap();
    holder.accept(by_pid.clone()).await.unwrap();

    let errors = [
        by_pid.keep(Some(holder.clone())).unwrap_err().to_string(),
        holder.named().await.unwrap_err().to_string(),
        holder.all().await.unwrap().next().await.unwrap().unwrap_err().to_string(),
        a.on(b.name()).spawn::<Holder>(Some(holder.clone())).await.unwrap_err().to_string(),
    ];
    assert!(errors.iter().all(|error| error.contains("upgrade that node")), "{errors:#?}");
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

#[tokio::test(start_paused = true)]
async fn a_ref_that_waits_for_a_session_is_not_sent_to_the_previous_release() {
    let (a, b) = (node("a@h"), node("b@h"));
    a.set_carrier(Arc::new(Hanging));
    let pid = b.spawn::<Holder>(None).await.unwrap();
    let holder: Ref<Holder> = Ref::to(a.pid::<Holder>(pid.any()));
    holder.keep(Some(a.get("holder"))).unwrap();
    let call = holder.accept(a.get("holder")).send();

    let _bridge = Bridge::without(".release-0.1.6", &a, &b);
    assert!(call.await.unwrap_err().to_string().contains("upgrade that node"));
    assert!(a.problems().iter().any(|problem| problem.about == "b@h"));
}
