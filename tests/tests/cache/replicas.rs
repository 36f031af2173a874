//! Caches whose replicas lag behind, are replaced, or are still starting.

use std::time::Duration;

use futures_util::FutureExt as _;
use starlings::caches::{Cache, CacheError, Confirm};
use starlings::prelude::*;
use starlings::{NodeBuilder, until};
use starlings_fixtures::world::{
    cut_off, fix_delay, heal, mesh, simulate, spawn_all, start, start_at_once,
};
use starlings_fixtures::{DEADLINE, alone, ms, secs};
use starlings_testing::World;
use tokio::time::sleep;

const CACHE: &str = "c";

/// The size of the values that [`fill`] writes.
const VALUE_BYTES: usize = 20_000;

fn with_cache(builder: NodeBuilder) -> NodeBuilder {
    builder.cache(CACHE)
}

fn fill(cache: &Cache, keys: usize) {
    for key in 0..keys {
        cache.put_bytes(key.to_string().as_bytes(), &[1; VALUE_BYTES], None).unwrap();
    }
}

/// Writes a key, and returns how long the connected nodes take to confirm it.
async fn log_in(world: &World, cache: &Cache, key: &str) -> Duration {
    let begun = world.elapsed();
    cache.put(key, "user").unwrap();
    cache.confirm(Confirm::Connected, DEADLINE).await.unwrap();
    world.elapsed() - begun
}

/// Sequence: an entry expires while one replica is frozen, and a lower version is written. The frozen replica receives that
/// write while it still holds the entry.
#[test]
fn an_expired_version_does_not_remove_a_later_write() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b"], with_cache).await;
        let caches = nodes.each_ref().map(|node| node.cache(CACHE).unwrap());
        fix_delay(&world, ms(1));
        sleep(secs(1)).await;

        world.pause(&nodes[1]);
        assert_eq!(caches[0].put_versioned_with_ttl("k", 900, "old", secs(1)), Ok(true));
        sleep(secs(2)).await;
        assert_eq!(caches[0].put_versioned("k", 1, "new"), Ok(true));
        world.resume(&nodes[1]);

        sleep(secs(10)).await;
        for cache in &caches {
            assert_eq!(cache.get("k"), Ok(Some("new".to_owned())));
        }
    });
}

/// Sequence: one node updates a key while another deletes it with a marker of a higher version, and the marker expires.
#[test]
fn a_concurrent_loser_does_not_return_when_the_winner_expires() {
    simulate(async |world| {
        let nodes = mesh(&world, ["a", "b", "c"], with_cache).await;
        let caches = nodes.each_ref().map(|node| node.cache(CACHE).unwrap());
        assert_eq!(caches[0].put_versioned("k", 2, "updated"), Ok(true));
        assert_eq!(caches[1].put_versioned_with_ttl("k", 3, "deleted", secs(10)), Ok(true));

        sleep(secs(20)).await;
        assert!(caches.iter().all(|cache| !cache.contains("k")));
    });
}

#[test]
fn a_returning_replica_is_not_sent_a_value_for_each_rewrite() {
    const KEYS: usize = 20;

    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], with_cache).await;
        let [writer, reader] = [&a, &b].map(|node| node.cache(CACHE).unwrap());
        cut_off(&world, &b).await;
        (0..50).for_each(|_| fill(&writer, KEYS));
        writer.put("last", &true).unwrap();

        let before = world.traffic(&a).bytes;
        heal(&world).await;
        until(DEADLINE, async || reader.contains("last")).await.unwrap();
        let sent = usize::try_from(world.traffic(&a).bytes - before).unwrap();
        assert!(sent < KEYS * VALUE_BYTES * 5 / 2, "{sent} bytes");
        assert_eq!(reader.len(), KEYS + 1);
    });
}

#[test]
fn idle_entries_wait_long_only_for_a_lost_replica_without_a_limit() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
        let all_limited = a.open_cache("all").max_idle(secs(8)).await.unwrap();
        let one_limited = a.open_cache("one").max_idle(secs(8)).await.unwrap();
        b.open_cache("one").await.unwrap().ready().await;
        b.open_cache("all").await.unwrap().ready().await;
        sleep(secs(20)).await;
        b.open_cache("all").max_idle(secs(8)).await.unwrap();
        sleep(ms(100)).await;

        world.kill(&b);
        fill(&all_limited, 5);
        fill(&one_limited, 5);
        sleep(secs(30)).await;
        assert_eq!((all_limited.len(), one_limited.len()), (0, 5));
    });
}

/// The number of entries that [`write_during_absence`] writes to a replica with room for ten.
const WRITES: usize = 300;

/// Writes on the small replica of `a` while the large one of `b` is cut off, and returns both replicas.
async fn write_during_absence(world: &World, absence: Duration) -> [Cache; 2] {
    let [a, b] = mesh(world, ["a", "b"], |builder| builder).await;
    let small = a.open_cache(CACHE).max_entries(10).await.unwrap();
    let large = b.open_cache(CACHE).max_entries(1_000).await.unwrap();
    sleep(secs(1)).await;

    cut_off(world, &b).await;
    small.put_all((0..WRITES).map(|key| (key.to_string(), key))).unwrap();
    sleep(absence).await;
    [small, large]
}

#[test]
fn a_limited_replica_misses_no_write_in_a_short_absence() {
    simulate(async |world| {
        let [small, large] = write_during_absence(&world, secs(5)).await;
        heal(&world).await;

        small.confirm(Confirm::Nodes(2), DEADLINE).await.unwrap();
        assert_eq!(large.len(), WRITES);
        until(DEADLINE, async || small.len() == 10).await.unwrap();
    });
}

#[test]
fn a_replica_does_not_confirm_writes_that_were_evicted_during_its_absence() {
    simulate(async |world| {
        let [small, large] = write_during_absence(&world, secs(15)).await;
        assert_eq!(small.len(), 10);
        heal(&world).await;

        let unconfirmed = Err(CacheError::Unconfirmed { has: 1, needs: 2 });
        assert_eq!(small.confirm(Confirm::Nodes(2), secs(5)).await, unconfirmed);
        assert_eq!(small.confirm(Confirm::Connected, secs(5)).await, Ok(()));

        small.put("later", &true).unwrap();
        assert_eq!(small.confirm(Confirm::Nodes(2), DEADLINE).await, Ok(()));
        assert!(large.contains("later"));
    });
}

#[test]
fn a_waiting_confirm_counts_a_returned_replica_after_the_next_write() {
    simulate(async |world| {
        let [small, large] = write_during_absence(&world, secs(15)).await;
        small.put("awaited", &true).unwrap();

        let write_again = async {
            heal(&world).await;
            until(DEADLINE, async || large.contains("awaited")).await.unwrap();
            small.put("later", &true).unwrap();
        };
        let (confirmed, ()) = tokio::join!(small.confirm(Confirm::Nodes(2), secs(60)), write_again);
        assert_eq!(confirmed, Ok(()));
    });
}

// promise: cache.starting: `Confirm::Connected` does not wait for a starting node's first copy of a cache, and that
// replica has every confirmed write before it is ready.
#[test]
fn logins_do_not_wait_for_replicas_that_are_starting() {
    simulate(async |world| {
        let [old] = mesh(&world, ["old"], with_cache).await;
        let sessions = old.cache(CACHE).unwrap();
        fill(&sessions, 400);
        let start_pod = async |builder| with_cache(builder).starting().start().await;
        let pods = world.start(["new1", "new2"], start_pod).await.unwrap();
        fix_delay(&world, ms(20));
        sleep(ms(400)).await;

        let mut starting = pods.map(|pod| pod.cache(CACHE).unwrap()).to_vec();
        assert!(starting.iter().all(|copy| copy.len() < 400));
        let mut logins = Vec::new();
        while !starting.is_empty() {
            let key = format!("login-{}", logins.len());
            let time = log_in(&world, &sessions, &key).await;
            assert!(time < ms(200), "{key} took {time:?}");
            logins.push(key);

            let is_ready = |copy: &mut Cache| copy.ready().now_or_never().is_some();
            for ready in starting.extract_if(.., is_ready) {
                assert!(logins.iter().all(|key| ready.contains(key)));
            }
            sleep(ms(5)).await;
        }
    });
}

/// Sequence: a starting node opens a small cache, and freezes.
#[test]
fn logins_do_not_wait_for_a_starting_node_that_stalls_before_it_has_copied_anything() {
    simulate(async |world| {
        let [old] = mesh(&world, ["old"], with_cache).await;
        let sessions = old.cache(CACHE).unwrap();
        fill(&sessions, 1);
        let start_pod = async |builder: NodeBuilder| builder.starting().start().await;
        let [new] = world.start(["new"], start_pod).await.unwrap();
        sleep(secs(1)).await;
        fix_delay(&world, ms(20));

        let copy = new.open_cache(CACHE).without_waiting().await.unwrap();
        while sessions.stats().replicas == 0 {
            sleep(ms(1)).await;
        }
        world.pause(&new);
        assert!(log_in(&world, &sessions, "login").await < ms(200));

        world.resume(&new);
        copy.ready().await;
        assert!(copy.contains("login"));
    });
}

#[test]
fn a_node_that_serves_is_awaited_during_its_first_copy() {
    for was_starting in [false, true] {
        simulate(async |world| {
            let [old, new] = join_large_cache(&world, was_starting).await;
            if was_starting {
                new.begin_serving();
                sleep(ms(50)).await;
            }

            let copy = new.cache(CACHE).unwrap();
            assert!(copy.len() < 400);
            log_in(&world, &old.cache(CACHE).unwrap(), "login").await;
            assert!(copy.contains("login"));
        });
    }
}

#[test]
fn a_spawn_on_a_starting_node_finds_a_confirmed_write() {
    simulate(async |world| {
        let [old, new] = join_large_cache(&world, true).await;
        log_in(&world, &old.cache(CACHE).unwrap(), "login").await;
        assert!(!new.cache(CACHE).unwrap().contains("login"));

        old.on(new.name()).spawn::<Reader>("login".to_owned()).timeout(DEADLINE).await.unwrap();
    });
}

/// Fails to start unless its node has a key.
struct Reader;

#[actor(name = "caches.reader")]
impl Reader {
    fn init(key: String, cx: &mut Cx<Self>) -> anyhow::Result<Self> {
        anyhow::ensure!(cx.node().cache(CACHE)?.contains(&key), "{key} is missing");
        Ok(Self)
    }
}

/// Returns a node with a large cache, and a new one that is in the middle of copying it.
async fn join_large_cache(world: &World, is_starting: bool) -> [Node; 2] {
    let [old] = mesh(world, ["old"], with_cache).await;
    fill(&old.cache(CACHE).unwrap(), 400);
    let start_pod = async move |builder| {
        let builder = with_cache(builder).spawnable::<Reader>();
        if is_starting { builder.starting().start().await } else { start_at_once(builder).await }
    };
    let [new] = world.start(["new"], start_pod).await.unwrap();
    fix_delay(world, ms(20));
    sleep(ms(400)).await;
    [old, new]
}

#[test]
fn a_replica_that_was_ready_alone_is_awaited_during_its_copy() {
    simulate(async |world| {
        let (a, b) = (start(&world, "a").await, start(&world, "b").await);
        let sessions = a.open_cache(CACHE).await.unwrap();
        let serving = b.open_cache(CACHE).await.unwrap();
        fill(&sessions, 100);
        serving.ready().await;

        fix_delay(&world, ms(20));
        a.connect(b.name(), b.address().as_deref()).await.unwrap();
        until(DEADLINE, async || !serving.is_empty()).await.unwrap();
        sleep(ms(30)).await;
        log_in(&world, &sessions, "login").await;
        assert!(serving.contains("login"));
    });
}

/// Sequence: an acknowledgement makes the server run, and the next write follows before its interval has passed.
#[test]
fn each_of_several_confirmed_writes_takes_one_round_trip() {
    simulate(async |world| {
        let [a, _b, _c] = mesh(&world, ["a", "b", "c"], with_cache).await;
        let sessions = a.cache(CACHE).unwrap();
        for delay in [ms(0), ms(3)] {
            fix_delay(&world, delay);
            sleep(secs(1)).await;
            for key in ["ada", "bob", "eve"] {
                assert_eq!(log_in(&world, &sessions, key).await, 2 * delay);
            }
        }
    });
}

/// Sequence: each caller writes again as soon as its write is confirmed, so that no caller is ever the only one that waits.
#[test]
fn callers_that_overlap_share_batches_without_waiting_for_the_interval() {
    const WRITES_EACH: u64 = 20;

    simulate(async |world| {
        let [a, _b, _c] = mesh(&world, ["a", "b", "c"], with_cache).await;
        fix_delay(&world, ms(0));
        for callers in [8, 64] {
            sleep(secs(1)).await;
            let begun = world.elapsed();
            let writes_before = world.traffic(&a).writes;

            let logins = (0..callers).map(|caller| {
                let (world, sessions) = (world.clone(), a.cache(CACHE).unwrap());
                async move {
                    for _ in 0..WRITES_EACH {
                        log_in(&world, &sessions, &format!("user-{caller}")).await;
                    }
                }
            });
            spawn_all(&world, logins).await;

            let time = world.elapsed() - begun;
            assert!(time <= ms(3), "{callers} callers took {time:?}");
            let writes_per_peer = (world.traffic(&a).writes - writes_before) / 2;
            assert!(writes_per_peer <= 2 * WRITES_EACH, "{writes_per_peer} socket writes");
        }
    });
}

#[test]
fn a_caller_that_waits_for_a_missing_node_does_not_keep_others_waiting() {
    simulate(async |world| {
        let [a, _b] = mesh(&world, ["a", "b"], with_cache).await;
        let sessions = a.cache(CACHE).unwrap();
        fix_delay(&world, ms(0));
        let patient = sessions.clone();
        world.spawn(async move { patient.confirm(Confirm::Nodes(3), DEADLINE).await });
        sleep(secs(1)).await;

        assert!(log_in(&world, &sessions, "ada").await <= ms(2));
        for key in ["bob", "eve"] {
            assert_eq!(log_in(&world, &sessions, key).await, ms(0));
        }
    });
}

#[test]
fn writes_that_nobody_waits_for_share_a_batch() {
    simulate(async |world| {
        let [a, b] = mesh(&world, ["a", "b"], with_cache).await;
        let [writer, reader] = [&a, &b].map(|node| node.cache(CACHE).unwrap());
        fix_delay(&world, ms(0));
        sleep(secs(1)).await;
        log_in(&world, &writer, "ada").await;

        let writes_before = world.traffic(&a).writes;
        for key in 0..100 {
            writer.put(&key.to_string(), &true).unwrap();
            tokio::task::yield_now().await;
        }
        until(DEADLINE, async || reader.contains("99")).await.unwrap();
        let writes = world.traffic(&a).writes - writes_before;
        assert!(writes <= 4, "{writes} socket writes");
    });
}

#[tokio::test(start_paused = true)]
async fn conditional_writes_and_elements_of_sets_expire() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    let (tags, ttl) = (cache.set::<u8>("tags"), secs(2));
    assert_eq!(cache.put_if_absent_with_ttl("key", &1_u8, ttl), Ok(true));
    assert_eq!(cache.put_if_absent_with_ttl("key", &2_u8, 100 * ttl), Ok(false));
    assert_eq!((tags.insert(&1), tags.insert_with_ttl(&2, ttl)), (Ok(true), Ok(true)));
    assert_eq!((cache.get("key"), tags.elements()), (Ok(Some(1_u8)), Ok(vec![1, 2])));

    sleep(2 * ttl).await;
    assert_eq!((cache.get::<u8>("key"), tags.elements()), (Ok(None), Ok(vec![1])));
}

#[tokio::test(start_paused = true)]
async fn raw_entries_have_no_type_and_removals_report_a_closed_cache() {
    let node = alone().await;
    let cache = node.open_cache("c").await.unwrap();
    cache.put("typed", &1_u8).unwrap();
    cache.put_bytes(b"raw", &[1], None).unwrap();
    assert!(cache.entry(b"typed").unwrap().has_type());
    assert!(!cache.entry(b"raw").unwrap().has_type());
    assert_eq!([(); 2].map(|()| cache.try_remove_bytes(b"raw")), [Ok(true), Ok(false)]);

    let (set, map) = (cache.set::<u8>("set"), cache.map::<u8>("map"));
    cache.clone().close().await.unwrap();
    let removals = [cache.try_remove("typed"), cache.try_remove_bytes(b"raw"), map.try_remove("a")];
    let clearings = [cache.try_clear(), set.try_clear(), map.try_clear()];
    for outcome in removals.map(|outcome| outcome.map(drop)).into_iter().chain(clearings) {
        assert_eq!(outcome, Err(CacheError::NotOpen("c".to_owned())));
    }
}
