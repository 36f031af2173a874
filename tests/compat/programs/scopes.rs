//! Connects by name, uses scopes, and the forms of caches that take a plain time or report a closed cache.

use std::time::Duration;

use starlings::discovery::{BoxFuture, DiscoveryError, LocalNode, Place, Strategy, StrategyStatus};
use starlings::prelude::*;
use starlings::{CacheError, Claim, ConnectError, Groups, Key, Metadata, Names, until};

type Error = Box<dyn std::error::Error>;

const MINUTE: Duration = Duration::from_secs(60);

const _: fn(CallError, CastError, SpawnError, ChildSpec) = |_, _, _, _| ();
const _: fn(starlings::discovery::NamedNode, starlings::pipe::BoxFuture<'static, ()>) = |_, _| ();
const _: starlings::NameError = starlings::NameError::Full(starlings::TooManyFacts);

#[derive(Debug)]
struct Nobody;

impl Strategy for Nobody {
    fn url(&self) -> String {
        "nobody:".to_owned()
    }

    fn look(&self, _: &LocalNode) -> BoxFuture<'static, Result<Vec<Place>, DiscoveryError>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

async fn start(name: &str) -> Result<(Node, Pid<Supervisor>), Error> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("the cookie of scopes");
    let node = builder.port_mapper(None).discover_by(Nobody).start().await?;
    let scopes = Supervisor::one_for_one().child(Names::child("jobs")).child(Groups::child("jobs"));
    let supervisor = scopes.start(&node).await?;
    Ok((node, supervisor))
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let ((a, pid), (b, _)) = (start("a@localhost").await?, start("b@localhost").await?);
    let found: Vec<StrategyStatus> = a.discovery();
    assert_eq!(found[0].strategy, "nobody:");

    assert!(matches!(a.connect_to("no name").await, Err(ConnectError::BadName(_))));
    assert_eq!(a.connect_to(b.name()).await, Err(ConnectError::NoAddress(b.name().clone())));
    a.connect_to("b@localhost").at(b.address().ok_or("b listens")?).await?;
    a.connect_to(b.name()).await?;

    let claim: Claim = a.names_in("jobs").claim("boss", &pid);
    claim.metadata(Metadata::default()).notify().await?;
    a.groups_in("jobs").join("staff", &pid)?;
    let (names, groups) = (b.names_in("jobs"), b.groups_in("jobs"));
    until(MINUTE, async || names.list().len() == 1 && groups.list() == ["staff"]).await?;
    assert!(b.names().list().is_empty() && b.groups().list().is_empty());
    assert_eq!(Vec::from_iter(&groups.look("staff")), [pid.any().clone()]);
    assert_eq!("boss".parse::<Key>()?, "boss");
    assert!(names.metadata("boss").ok_or("no boss")?.as_ref().is_empty());

    caches(&a).await?;
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}

async fn caches(node: &Node) -> Result<(), Error> {
    let cache = node.open_cache("prices").await?;
    let load = async |price: u32| Ok::<_, String>(price);
    cache.put_with_ttl("gone", &1, Duration::ZERO)?;
    cache.put_with_ttl("tea", &7, MINUTE)?;
    cache.put_with_ttl("jam", &3, MINUTE)?;
    assert!(cache.clear_ttl("tea")? && cache.set_ttl("jam", Duration::ZERO)?);
    assert_eq!(cache.get_or_load("milk", load(9)).await?, 9);
    assert_eq!(cache.get_or_load("milk", load(10)).await?, 9);
    assert_eq!(cache.get_or_load_for("ice", Duration::ZERO, load(2)).await?, 2);
    until(MINUTE, async || cache.keys() == ["milk", "tea"]).await?;
    assert_eq!(Vec::from_iter(&cache).len(), 2);

    let (set, map) = (cache.set::<u8>("set"), cache.map::<u8>("map"));
    set.insert(&1)?;
    map.put("one", &1)?;
    map.put("two", &2)?;
    assert!(cache.try_remove("tea")? && !cache.try_remove_bytes(b"tea")? && map.try_remove("one")?);
    set.try_clear()?;
    map.try_clear()?;
    assert_eq!(cache.keys(), ["milk"]);
    cache.try_clear()?;
    assert!(cache.keys().is_empty());

    cache.clone().close().await?;
    let closed = CacheError::NotOpen("prices".to_owned());
    for cleared in [cache.try_clear(), set.try_clear(), map.try_clear()] {
        assert_eq!(cleared, Err(closed.clone()));
    }
    for removed in [cache.try_remove("tea"), map.try_remove("two")] {
        assert_eq!(removed, Err(closed.clone()));
    }
    Ok(())
}
