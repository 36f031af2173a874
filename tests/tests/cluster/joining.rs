//! The waits of `start`, of `open_cache` and of remote spawns for the data of a node's peers.

use std::time::Duration;

use starlings::caches::CacheError;
use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{Fallible, seeds};
use starlings_runtime::internal::jobs::NodeForJobs;
use tokio::time::{Instant, sleep};

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Reads the setting `discount` when it starts.
struct Till(Option<u32>);

#[actor(name = "till")]
impl Till {
    async fn init(cache: String, cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.node().open_cache(&cache).await?.get("discount")?))
    }

    #[call]
    fn discount(&self) -> Option<u32> {
        self.0
    }
}

/// Starts a [`Till`] in its own `init`.
struct Shop;

#[actor(name = "shop")]
impl Shop {
    async fn init(cx: &mut Cx<Self>) -> Result<Self> {
        cx.node().spawn::<Till>("settings".into()).await?;
        Ok(Self)
    }
}

async fn plain(builder: NodeBuilder) -> Fallible<Node> {
    Ok(builder.spawnable::<Till>().start().await?)
}

async fn declaring(builder: NodeBuilder) -> Fallible<Node> {
    plain(builder.cache("settings")).await
}

async fn set_discount(node: &Node) -> Fallible {
    node.open_cache("settings").await?.put("discount", &15_u32)?;
    sleep(secs(1)).await;
    Ok(())
}

/// Makes the node's services ignore its peers, while its sessions stay open.
fn block_services(node: &Node) {
    node.admit_only_calls_to("nobody");
}

#[test]
fn a_node_has_the_names_and_the_declared_caches_of_its_peers_when_start_returns() {
    seeds(3).run(async |world| {
        let [a] = world.start(["a"], declaring).await?;
        set_discount(&a).await?;
        let till = a.spawn::<Till>("settings".into()).await?;
        a.names().claim("till", &till).without_waiting()?;

        let check = async |builder| {
            let node = declaring(builder).await?;
            assert!(node.names().whereis("till").is_some());
            assert_eq!(node.cache("settings")?.get("discount")?, Some(15_u32));
            Fallible::Ok(node)
        };
        world.start(["b", "c"], check).await?;
        Ok(())
    });
}

#[test]
fn a_dead_peer_does_not_delay_the_start_and_a_frozen_one_delays_it_by_the_silent_period() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], declaring).await?;
        world.kill(&a);
        let began = Instant::now();
        world.start(["c", "d"], declaring).await?;
        assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());

        world.pause(&b);
        let began = Instant::now();
        world.start(["e"], declaring).await?;
        assert!(began.elapsed() < secs(6), "{:?}", began.elapsed());
        Ok(())
    });
}

#[test]
fn open_cache_returns_a_ready_replica_unless_the_program_asks_not_to_wait() {
    seeds(2).run(async |world| {
        let [a, b, c] = world.start(["a", "b", "c"], plain).await?;
        set_discount(&a).await?;
        assert_eq!(b.open_cache("settings").await?.get("discount")?, Some(15_u32));

        world.pause(&a);
        world.pause(&b);
        let began = Instant::now();
        assert!(!c.open_cache("settings").without_waiting().await?.contains("discount"));
        assert!(began.elapsed() < secs(2));
        Ok(())
    });
}

#[test]
fn an_init_that_opens_a_cache_beside_a_frozen_replica_does_not_time_out() {
    seeds(2).run(async |world| {
        let [a, b, c, d] = world.start(["a", "b", "c", "d"], plain).await?;
        set_discount(&a).await?;
        set_discount(&b).await?;
        world.pause(&b);

        let began = Instant::now();
        let remote = a.on(c.name()).spawn::<Till>("settings".into()).into_future();
        let (till, shop) = tokio::join!(remote, d.spawn::<Shop>(()).into_future());
        shop?;
        assert_eq!(till?.discount().await?, Some(15));
        assert!(began.elapsed() > secs(6), "the test must outlast the timeout of a spawn");
        Ok(())
    });
}

/// Starts a [`Till`] on another node in its own `init`.
struct Chain;

#[actor]
impl Chain {
    async fn init(on: NodeId, cx: &mut Cx<Self>) -> Result<Self> {
        cx.node().on(&on).spawn::<Till>("settings".into()).await?;
        Ok(Self)
    }
}

#[test]
fn an_init_that_waits_for_a_delayed_spawn_on_another_node_does_not_time_out() {
    seeds(2).run(async |world| {
        let [a, b, c] = world.start(["a", "b", "c"], plain).await?;
        set_discount(&b).await?;
        world.pause(&b);

        let began = Instant::now();
        a.spawn::<Chain>(c.name().clone()).await?;
        assert!(began.elapsed() > secs(6), "the test must outlast the timeout of a spawn");
        Ok(())
    });
}

#[test]
fn a_remote_spawn_waits_for_the_first_data_but_not_for_a_cache_that_was_opened_later() {
    seeds(3).run(async |world| {
        let [a, b] = world.start(["a", "b"], declaring).await?;
        set_discount(&a).await?;
        b.open_cache("later").await?;

        let spawn_on_arrival = async {
            while a.nodes().len() < 2 {
                sleep(Duration::from_millis(1)).await;
            }
            let till = a.on(&"c@test".parse()?).spawn::<Reader>(()).await?;
            Fallible::Ok(till.discount().await?)
        };
        let reading = async |builder: NodeBuilder| declaring(builder.spawnable::<Reader>()).await;
        let (started, discount) = tokio::join!(world.start(["c"], reading), spawn_on_arrival);
        let [c] = started?;
        assert_eq!(discount?, Some(15));

        world.pause(&b);
        c.open_cache("later").without_waiting().await?;
        let began = Instant::now();
        a.on(c.name()).spawn::<Reader>(()).await?;
        assert!(began.elapsed() < secs(1));
        Ok(())
    });
}

/// Like [`Till`], but reads a declared cache without waiting for it.
struct Reader(Option<u32>);

#[actor(name = "reader")]
impl Reader {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.node().cache("settings")?.get("discount")?))
    }

    #[call]
    fn discount(&self) -> Option<u32> {
        self.0
    }
}

#[test]
fn start_and_open_cache_fail_with_the_cause_if_the_data_of_a_peer_stalls() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        set_discount(&a).await?;
        let is_open_already = b.open_cache("other").await?;
        block_services(&a);

        let began = Instant::now();
        let Err(CacheError::Incomplete(why)) = b.open_cache("settings").await else {
            return Err("the cache must be incomplete".into());
        };
        assert!(why.contains("settings") && why.contains("a@test"), "{why}");
        assert!((secs(30)..secs(35)).contains(&began.elapsed()));
        b.open_cache(is_open_already.name()).await?;

        let why = world.start(["c"], plain).await.unwrap_err().to_string();
        assert!(why.contains("could not join") && why.contains("a@test"), "{why}");
        Ok(())
    });
}
