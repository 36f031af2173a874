//! `Ref` to a key and to a name, dead letters, passivation on request, the limit on starts, and evacuation.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use starlings::actors::{
    Actor, Addressable, DeadLetter, DeadLetterReason, REF_TIMEOUT_DEFAULT, RefCall,
};
use starlings::keyed::{Evacuate, KeyedError, Kind};
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use tokio::sync::broadcast::Receiver;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const DEADLINE: Duration = Duration::from_secs(60);

struct Cart(Vec<String>);

#[actor(name = "compat.cart")]
impl Cart {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.handed_on_or_default()?))
    }
    #[cast]
    fn add(&mut self, item: String) {
        self.0.push(item);
    }
    #[call]
    fn items(&self) -> Vec<String> {
        self.0.clone()
    }
    /// A `Ref` is an argument, and its error is a reply.
    #[call]
    async fn copy_from(&mut self, other: Ref<Cart>) -> Result<usize, RefError> {
        self.0.extend(other.items().await?);
        Ok(self.0.len())
    }
    #[call]
    fn rest(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }
    fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        let _ = cx.hand_on(&self.0);
    }
}

/// An actor that is written by hand, and has only casts.
struct Bell;

impl Actor for Bell {
    type Args = ();
    type Message = ();

    const HANDS_OFF_CASTS: bool = true;

    async fn init((): (), _: &mut Cx<Self>) -> Result<Self> {
        Ok(Self)
    }
    async fn handle(&mut self, (): (), _: &mut Cx<Self>) -> Result<()> {
        Ok(())
    }
}

fn methods<A: Addressable>(address: &Ref<A>) -> &A::Methods {
    address
}

fn travels<T: serde::Serialize + serde::de::DeserializeOwned>(_: &T) {}

fn explain_error(error: &RefError) -> String {
    match error {
        RefError::BadAddress(text) | RefError::Unavailable(text) | RefError::Mismatch(text) => {
            text.clone()
        }
        RefError::Full(node) => NodeId::to_string(node),
        RefError::Start(error) => SpawnError::to_string(error),
        RefError::Call(error) => CallError::to_string(error),
        other => other.to_string(),
    }
}

fn explain_reason(reason: &DeadLetterReason) -> String {
    match reason {
        DeadLetterReason::CannotStart(why)
        | DeadLetterReason::CannotHandOff(why)
        | DeadLetterReason::BadMessage(why) => why.clone(),
        DeadLetterReason::NoOwner | DeadLetterReason::Shutdown => reason.to_string(),
        other => format!("{other:?}"),
    }
}

async fn start(network: &MemoryNetwork, name: &str) -> Outcome<Node> {
    let builder = Node::builder(&format!("{name}@compat")).cookie("the cookie of this program");
    let builder = builder.port_mapper(None).pipe(network.pipe(name));
    Ok(builder.listen(format!("memory:{name}")).start().await?)
}

async fn host(node: &Node) -> Outcome {
    let carts = Keyed::<Cart>::by(|_| ()).slots(8).concurrency(4).into_child("carts");
    Supervisor::one_for_one().child(carts).start(node).await?;
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome {
    let network = MemoryNetwork::default();
    let a = start(&network, "a").await?;
    host(&a).await?;
    a.spawn::<Cart>(()).cluster_name("shared").await?;
    a.spawn::<Bell>(()).await?.cast(())?;

    let carts: Kind<Cart> = a.keyed("carts");
    assert_eq!((carts.name(), carts.node().name()), ("carts", a.name()));
    let (alice, shared): (Ref<Cart>, Ref<Cart>) = (carts.get("alice"), a.names().get("shared"));
    alice.add("tea".to_owned())?;
    alice.cast_wait(CartMessage::Add { item: "jam".to_owned() }).await?;
    let call: RefCall<Cart, Vec<String>> = methods(&alice).items();
    assert_eq!(call.timeout(REF_TIMEOUT_DEFAULT).await?, ["tea", "jam"]);
    assert_eq!(shared.copy_from(alice.clone()).await??, 2);
    let pid: Pid<Cart> = alice.pid().await?;
    assert_eq!(pid.items().await?.len(), 2);

    assert_eq!(format!("{alice} {shared:?}"), "carts/alice Ref(shared)");
    assert_eq!(BTreeSet::from([alice.clone(), carts.get(String::from("alice"))]).len(), 1);
    assert_eq!(HashSet::from([alice.clone(), shared.clone()]).len(), 2);
    travels(&alice);

    let nobody = a.names().get::<Cart>("nobody");
    let error = nobody.items().timeout(Duration::from_millis(10)).await.unwrap_err();
    assert_eq!((error.kind(), explain_error(&error).as_str()), ("Unavailable", "nobody"));
    assert!(error.is_retry_safe() && !RefError::from(CallError::Timeout).is_retry_safe());
    travels(&error);

    assert!(carts.passivate("alice").await?);
    assert!(!carts.passivate("bob").await?);
    alice.rest().await?;
    assert_eq!(alice.items().await?.len(), 2);

    assert!(matches!(a.evacuate_keys().await, Err(KeyedError::Unavailable(_))));
    let b = start(&network, "b").await?;
    b.connect(a.name(), Some("memory:a")).await?;
    host(&b).await?;
    until(DEADLINE, async || Evacuate::evacuate_keys(&a).await.is_ok()).await?;
    assert_eq!(alice.bind(&b).items().await?.len(), 2);
    assert_eq!(alice.pid().await?.any().node(), b.name());
    a.resume_keys();
    b.shutdown().await;

    let mut letters: Receiver<DeadLetter> = a.dead_letters();
    nobody.add("tea".to_owned())?;
    a.shutdown().await;
    let DeadLetter { kind, name, method, reason, .. } = letters.try_recv()?;
    assert_eq!((kind, name.as_str(), method.as_str()), (None::<String>, "nobody", "add"));
    assert_eq!(reason, DeadLetterReason::Shutdown, "{}", explain_reason(&reason));
    Ok(())
}
