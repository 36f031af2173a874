//! Actors that implement a trait, as in 0.1.5.

use starlings::actors::{Implements, IntoRef, Referable, Referent};
use starlings::prelude::*;

#[actor(name = "chat.member")]
trait Member {
    #[cast]
    fn deliver(&mut self, line: String);
    #[call]
    fn last(&self) -> String;
}

struct Socket(String);

#[actor(name = "chat.socket", implements(Member))]
impl Socket {
    fn init() -> Self {
        Self(String::new())
    }
}

#[actor]
impl Member for Socket {
    fn deliver(&mut self, line: String) {
        self.0 = line;
    }

    fn last(&self, reply: Reply<String>, _cx: &mut Cx<Self>) {
        reply.send(self.0.clone());
    }
}

/// A generic actor may hold a `Ref` of its own type.
pub struct Chain<T: Send + 'static>(pub Option<Ref<Self>>, pub T);

#[actor]
impl<T> Chain<T> {
    fn init(value: T) -> Self {
        Self(None, value)
    }
}

fn greet(member: impl IntoRef<dyn Member>) -> Result<(), CastError> {
    Ref::<dyn Member>::to(member).deliver("hello".into())
}

async fn last_line<A: Implements<dyn Member>>(member: &Pid<A>) -> Result<String, CallError> {
    member.last().await
}

fn describe<A: ?Sized + Referent<Actor: Referable>>(address: &Ref<A>) -> String {
    address.to_string()
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let socket = node.spawn::<Socket>(()).name("ada").await?;
    greet(&socket)?;
    assert_eq!(last_line(&socket).await?, "hello");

    let member = node.get::<dyn Member>("ada");
    socket.cast(SocketMessage::Member(MemberMessage::Deliver { line: "bye".into() }))?;
    assert_eq!(member.last().await?, "bye");
    assert_eq!(member.pid().await?, *socket.any());
    assert_eq!(describe(&member), "ada");

    node.groups().join("room", &socket)?;
    node.groups().cast_all::<dyn Member>("room", &MemberMessage::Deliver { line: "all".into() })?;
    assert_eq!(node.groups().member_refs::<dyn Member>("room"), [Ref::to(&socket)]);
    node.shutdown().await;
    Ok(())
}
