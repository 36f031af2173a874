//! A `Ref<dyn Trait>` reaches actors of several types, on any node and at any kind of address.

mod builds;
mod chat;
mod durable;

use chat::{Bot, Member, MemberMessage, MemberMethods as _, Moderated, ModeratedMethods as _};
use chat::{Room, RoomMethods as _, Socket, SocketMethods as _, history};
use starlings::actors::Implements;
use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_fixtures::world::{mesh, simulate};
use starlings_fixtures::{alone, assert_fails, ms, paused, secs, supervise};
use starlings_testing::Probe;
use tokio::time::{sleep, timeout};

async fn spawn_member<A: Implements<dyn Member, Args = ()>>(node: &Node) -> Ref<dyn Member> {
    Ref::to(node.spawn::<A>(()).await.unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_room_reaches_members_of_two_types_on_two_nodes() {
    let [a, b] = paused::pair().await;
    let room: Pid<Room> = a.pid(b.spawn::<Room>(()).await.unwrap().any());
    let mut members = Vec::new();
    for node in [&a, &b] {
        members.extend([spawn_member::<Socket>(node).await, spawn_member::<Bot>(node).await]);
    }
    for member in &members {
        room.join(member.clone()).unwrap();
    }
    assert_eq!(room.announce("hi".into()).await.unwrap(), ["ada: hi", "bot: hi"].repeat(2));

    let returned = room.members().await.unwrap();
    assert_eq!(returned, members);
    for member in returned {
        assert_eq!(history(&member).await, "hi");
    }
}

#[tokio::test(start_paused = true)]
async fn an_implementation_chooses_its_guards_and_errors() {
    let [a, b] = paused::pair().await;
    for from in [&a, &b] {
        let socket: Pid<Socket> = from.pid(a.spawn::<Socket>(()).await.unwrap().any());
        socket.mute(true).unwrap();
        let mut said = socket.say("hi".into()).send();
        assert!(timeout(secs(1), &mut said).await.is_err());
        assert_eq!(socket.nick().await.unwrap(), "ada");
        socket.mute(false).unwrap();
        assert_eq!(said.await.unwrap(), "hi");
        assert_eq!(socket.inspect(<[_]>::len).await.is_ok(), socket.any().is_local());

        let member: Ref<dyn Member> = Ref::to(&socket);
        let down = from.monitor(&member.pid().await.unwrap());
        member.deliver(String::new()).unwrap();
        assert_eq!(down.await.reason, ExitReason::error("an empty line"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_queued_call_follows_a_name_to_an_actor_of_another_type() {
    let node = alone().await;
    let socket = node.spawn::<Socket>(()).name("member").await.unwrap();
    let member = node.get::<dyn Member>("member");
    socket.crash_slowly().unwrap();
    let nick = tokio::spawn(async move { member.nick().await });

    node.monitor(&socket).await;
    node.spawn::<Bot>(()).name("member").await.unwrap();
    assert_eq!(nick.await.unwrap().unwrap(), "bot");
}

#[test]
fn singletons_and_keys_pass_the_casts_of_interfaces_to_their_next_instance() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder.spawnable::<Socket>()).await;
        supervise(&a, spec::<Socket>(()).cluster_name("ada")).await;
        supervise(&a, Keyed::<Socket>::by(|_| ()).into_child("sockets")).await;
        let room: Pid<Room> = a.pid(b.spawn::<Room>(()).await.unwrap().any());

        for socket in [a.names().get::<Socket>("ada"), a.keyed("sockets").get("ada")] {
            room.join(Ref::to(&socket)).unwrap();
            socket.deliver("forgotten".into()).unwrap();
            socket.crash_slowly().unwrap();
            socket.deliver("kept".into()).unwrap();
            socket.mute(true).unwrap();
        }
        sleep(ms(100)).await;
        assert_eq!(room.announce("hi".into()).await.unwrap(), ["ada: kept hi"; 2]);

        for muted in [b.names().get::<dyn Moderated>("ada"), b.keyed("sockets").get("ada")] {
            assert_fails!(
                muted.say("hi".into()).timeout(secs(1)).await,
                RefError::Call(CallError::Timeout)
            );
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_group_may_have_members_of_several_types() {
    let [a, b] = paused::pair().await;
    a.spawn::<Socket>(()).group("members").await.unwrap();
    b.spawn::<Bot>(()).group("members").await.unwrap();
    sleep(secs(1)).await;

    let any = a.groups().get::<dyn Member>("members", Pick::RoundRobin);
    assert_ne!(any.nick().await.unwrap(), any.nick().await.unwrap());

    let greeting = MemberMessage::Deliver { line: "hi".into() };
    a.groups().cast_all::<dyn Member>("members", &greeting).unwrap();
    let wrapped = a.groups().cast_all::<Socket>("members", &chat::SocketMessage::Member(greeting));
    assert_fails!(wrapped, CastError::BadMessage(why) if why.contains("interface `chat.member`"));
    sleep(secs(1)).await;

    let members = a.groups().member_refs::<dyn Member>("members");
    assert_eq!(members.len(), 2);
    for member in members {
        assert_eq!(history(&member).await, "hi");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_reply_that_only_the_implementation_defers() {
    let node = alone().await;
    let bot = node.spawn::<Bot>(()).stop_on_drop().await.unwrap();
    let pid = bot.pid().await.unwrap();
    let member: Ref<dyn Member> = Ref::to(bot);
    assert_eq!(member.nick().await.unwrap(), "bot");

    let nick = pid.nick().send();
    drop(member);
    assert!(timeout(ms(500), node.monitor(&pid)).await.is_err());
    assert_eq!(nick.await.unwrap(), "bot");
    node.monitor(&pid).await;
}

#[tokio::test(start_paused = true)]
async fn a_probe_stands_in_for_an_interface() {
    let [a, b] = paused::pair().await;
    let mut probe = Probe::<dyn Member>::spawn(&a);
    for member in [probe.to_ref(), probe.to_ref().bind(&b)] {
        let nick = member.nick().send();
        let MemberMessage::Nick { reply } = probe.next().await.unwrap() else {
            panic!("another message")
        };
        reply.send("mock".into());
        assert_eq!(nick.await.unwrap(), "mock");
    }
}

#[actor]
trait Unnamed {
    #[cast]
    fn ring(&self);
}

struct Bell;

#[actor(name = "test.bell", implements(Unnamed))]
impl Bell {
    fn init() -> Self {
        Self
    }
}

#[actor]
impl Unnamed for Bell {
    fn ring(&self) {}
}

#[tokio::test(start_paused = true)]
async fn keys_and_cluster_names_refuse_the_casts_of_an_unnamed_interface() {
    let node = Node::local().await.unwrap();
    for bell in [node.names().get::<Bell>("bell"), node.keyed("bells").get("a")] {
        assert_fails!(bell.ring(), CastError::BadMessage(why) if why.contains("give the trait a name"));
        let unnamed: Ref<dyn Unnamed> = Ref::to(bell);
        assert_fails!(unnamed.waiting().ring().await, CastError::BadMessage(_));
    }

    node.spawn::<Bell>(()).name("bell").await.unwrap();
    node.get::<dyn Unnamed>("bell").ring().unwrap();
}

#[actor]
trait Publish<V: Send + 'static> {
    #[call]
    fn publish(&mut self, value: V) -> Result<V, std::io::Error>;
}

struct Network<Codec>(Codec);

#[actor(implements(Publish<u64>))]
impl<Codec> Network<Codec> {
    fn init(codec: Codec) -> Self {
        Self(codec)
    }
}

#[actor]
impl<Codec: Send + 'static> Publish<u64> for Network<Codec> {
    async fn publish(&mut self, value: u64, _cx: &mut Cx<Self>) -> Result<u64, std::io::Error> {
        Ok(value + 1)
    }
}

struct Relay<V: Send + 'static>(Ref<dyn Publish<V>>);

#[actor(implements(Publish<V>))]
impl<V> Relay<V> {
    fn init(next: Ref<dyn Publish<V>>) -> Self {
        Self(next)
    }
}

#[actor]
impl<V> Publish<V> for Relay<V> {
    fn publish(&self, value: V, reply: Reply<Result<V, std::io::Error>>) {
        reply.forward(self.0.publish(value));
    }
}

#[tokio::test(start_paused = true)]
async fn a_generic_interface_hides_the_type_parameters_of_its_actor() {
    let node = alone().await;
    node.spawn::<Network<u8>>(0).name("network").await.unwrap();
    let network: Ref<dyn Publish<u64>> = Ref::to(node.get::<Network<u8>>("network"));
    let relay = node.spawn::<Relay<u64>>(network).await.unwrap();
    assert_eq!(relay.publish(1).await.unwrap().unwrap(), 2);
}
