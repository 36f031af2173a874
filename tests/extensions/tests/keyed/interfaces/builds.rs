//! Actors that lack an interface, and interfaces that differ between builds.

use starlings::actors::Remote as _;
use starlings::prelude::*;
use starlings_fixtures::world::{mesh, simulate};
use starlings_fixtures::{assert_fails, paused, secs, supervise};
use starlings_testing::{Schemas, Verdict};
use tokio::time::sleep;

use super::chat::{Bot, Member, MemberMethods as _, Moderated, Socket, history};

#[actor(name = "chat.member")]
trait ChangedMember {
    #[call]
    fn nick(&self) -> u32;
}

#[actor(name = "chat.moderated", evolve = true)]
trait LaterModerated {
    #[call]
    fn say(&self, line: String, volume: Option<u8>) -> String;
}

#[actor(name = "chat.moderated")]
trait EarlierModerated {
    #[call]
    fn say(&self, line: String) -> String;
}

struct EarlierSocket;

#[actor(name = "chat.socket")]
impl EarlierSocket {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn crash_slowly(&self) {}
}

struct Parrot;

#[actor(name = "chat.parrot", implements(EarlierModerated))]
impl Parrot {
    fn init() -> Self {
        Self
    }
}

#[actor]
impl EarlierModerated for Parrot {
    fn say(&self, line: String) -> String {
        line
    }
}

#[actor(name = "chat.bell")]
trait Bell {
    #[cast]
    fn ring(&self);
}

struct Tower;

#[actor(name = "chat.tower", implements(Bell))]
impl Tower {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn open(&self) {}

    #[call]
    fn climb(&self) {}
}

#[actor]
impl Bell for Tower {
    fn ring(&self) {}
}

#[test]
fn refs_of_several_types_keep_one_order_and_those_of_a_wrong_type_fail_alone() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        supervise(&a, Keyed::<Socket>::by(|_| ()).into_child("sockets")).await;

        for (key, from) in [("local", &a), ("remote", &b)] {
            let tower = from.keyed::<Tower>("sockets").get(key);
            let bell = from.keyed::<dyn Bell>("sockets").get(key);
            let member = from.keyed::<dyn Member>("sockets").get(key);
            let socket = from.keyed::<Socket>("sockets").get(key);
            assert_fails!(tower.climb().await, RefError::Mismatch(_));
            assert_fails!(tower.open(), CastError::BadMessage(_));

            member.deliver("0".into()).unwrap();
            bell.ring().unwrap();
            socket.deliver("1".into()).unwrap();
            member.deliver("2".into()).unwrap();
            assert_eq!(history(&Ref::to(&socket)).await, "0 1 2");

            assert_fails!(tower.climb().await, RefError::Mismatch(_));
            assert_fails!(tower.climb().send().await, RefError::Mismatch(_));
            assert_fails!(tower.pid().await, RefError::Mismatch(_));
            assert_eq!(tower.open().is_err(), key == "local");
            assert_eq!(history(&member).await, "0 1 2");
        }
    });
}

#[tokio::test(start_paused = true)]
async fn the_error_names_an_interface_that_is_missing_or_differs() {
    let [a, b] = paused::pair().await;
    let bot = a.spawn::<Bot>(()).name("bot").await.unwrap();
    a.names().claim("bot", &bot).without_waiting().unwrap();

    let cause = "does not implement `chat.moderated`";
    for local in [a.get::<dyn Moderated>("bot"), a.names().get("bot")] {
        assert_fails!(local.say("hi".into()).await, RefError::Mismatch(why) if why.contains(cause));
    }
    assert_fails!(a.names().get::<dyn Moderated>("bot").mute(true), CastError::BadMessage(why) if why.contains(cause));

    let missing = b.names().get::<dyn Moderated>("bot");
    assert_fails!(missing.say("hi".into()).await, RefError::Call(CallError::BadMessage(why)) if why.contains("`chat.moderated`"));
    let changed = b.names().get::<dyn ChangedMember>("bot");
    assert_fails!(changed.nick().await, RefError::Call(CallError::BadMessage(why)) if why.contains("`nick` of chat.member"));

    missing.mute(true).unwrap();
    sleep(secs(1)).await;
    assert_eq!(a.counters().read().refused, 1);
}

#[test]
fn an_interface_evolves_whether_or_not_its_actor_is_spawnable() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder.spawnable::<Socket>()).await;
        let [b] = mesh(&world, ["b"], |builder| builder.spawnable::<Parrot>()).await;
        let [c, d, caller] = mesh(&world, ["c", "d", "caller"], |builder| builder).await;
        for (name, node) in [("a", &a), ("c", &c)] {
            node.names()
                .claim(name, &node.spawn::<Socket>(()).await.unwrap())
                .without_waiting()
                .unwrap();
            let earlier = caller.names().get::<dyn EarlierModerated>(name);
            assert_eq!(earlier.say("hi".into()).await.unwrap(), "hi");
            let later = caller.names().get::<dyn LaterModerated>(name);
            assert_eq!(later.say("hi".into(), Some(3)).await.unwrap(), "hi");
        }

        for (name, node) in [("b", &b), ("d", &d)] {
            node.names()
                .claim(name, &node.spawn::<Parrot>(()).await.unwrap())
                .without_waiting()
                .unwrap();
            let evolving = caller.names().get::<dyn Moderated>(name);
            assert_eq!(evolving.say("hi".into()).await.unwrap(), "hi");
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_node_refuses_two_interfaces_with_one_name() {
    let started = Node::builder("a@test").spawnable::<Socket>().spawnable::<Parrot>().start().await;
    assert_fails!(started, error if error.to_string().contains("both named \"chat.moderated\""));
}

#[test]
fn the_schema_lock_accepts_a_new_interface_but_not_its_removal_or_change() {
    assert_eq!(EarlierSocket::methods(), Socket::methods());

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let breaking = |schemas: Schemas| -> Vec<String> {
        let changes = schemas.accept(&path).unwrap();
        let harmful = changes.iter().filter(|change| change.verdict() != Verdict::Compatible);
        harmful.map(ToString::to_string).collect()
    };
    let earlier = || Schemas::of(&Node::builder("a@test").spawnable::<EarlierSocket>());

    breaking(earlier());
    assert!(breaking(Schemas::of(&Node::builder("a@test").spawnable::<Socket>())).is_empty());
    let removed = breaking(earlier().actor::<dyn Member>().actor::<dyn Moderated>());
    assert!(
        removed.len() == 2 && removed[0].starts_with("interface chat.member of chat.socket"),
        "{removed:?}"
    );
    let changed = breaking(earlier().actor::<dyn ChangedMember>());
    assert!(
        changed.iter().any(|change| change.starts_with("chat.member nick, reply")),
        "{changed:?}"
    );
}
