//! The loser of a key or a name finishes its continuations, and a join causes no conflict.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use starlings::NodeBuilder;
use starlings::actors::DeadLetterReason;
use starlings::prelude::*;
use starlings_fixtures::world::{cluster, cut_off, heal, plain, simulate};
use starlings_fixtures::{Fallible, secs, supervise};
use tokio::time::{Instant, sleep, timeout};

use super::{Config, Steps, Wallet, WalletMethods as _, count_dropped};

async fn host_configs(node: &Node, steps: &Steps) {
    let steps = Arc::clone(steps);
    let kind = Keyed::<Config>::by(move |_| Arc::clone(&steps)).shards(8);
    supervise(node, kind.into_child("configs")).await;
}

#[test]
fn a_loser_finishes_its_continuations_while_the_winner_serves() {
    simulate(async |world| {
        let nodes = cluster(&world, ["a", "b"]).await;
        let steps = Steps::default();
        cut_off(&world, &nodes[1]).await;

        let mut configs: Vec<Ref<Config>> = Vec::new();
        for node in &nodes {
            host_configs(node, &steps).await;
            supervise(node, spec::<Config>(Arc::clone(&steps)).cluster_name("config")).await;
            configs.push(node.keyed::<Config>("configs").get("key"));
            configs.push(node.names().get("config"));
        }
        for config in &configs {
            config.version().await.unwrap();
        }
        for config in &configs {
            config.work(40).unwrap();
        }

        heal(&world).await;
        sleep(secs(1)).await;
        let began = Instant::now();
        for config in &configs {
            config.version().await.unwrap();
        }
        assert_eq!(configs[0].pid().await, configs[2].pid().await);
        assert_eq!(configs[1].pid().await, configs[3].pid().await);
        assert!(began.elapsed() < secs(1) && steps.load(SeqCst) < 160);

        sleep(secs(4)).await;
        assert_eq!(steps.load(SeqCst), 160);
        assert_eq!(nodes.each_ref().map(count_dropped), [0, 0]);
    });
}

#[test]
fn the_commit_of_a_replaced_instance_is_refused_and_reported() {
    simulate(async |world| {
        let database = world.database();
        let startup =
            async move |builder: NodeBuilder| plain(builder.store(database.clone())).await;
        let [a, b] = world.start(["a", "b"], startup).await.unwrap();
        let mut letters = a.dead_letters();
        sleep(secs(1)).await;
        cut_off(&world, &b).await;

        let start_wallet =
            async |node: &Node| node.spawn::<Wallet>(()).cluster_name("wallet").await.unwrap();
        let replaced = start_wallet(&a).await;
        replaced.add_slowly().await.unwrap();
        let owner = start_wallet(&b).await;
        owner.add(4, true).await.unwrap().unwrap();

        // The commit of this continuation fails, so the instance stops while the slow one is under way.
        replaced.add(2, true).await.unwrap().unwrap();
        for _ in 0..2 {
            let letter = timeout(secs(5), letters.recv()).await.unwrap().unwrap();
            assert!(matches!(letter.reason, DeadLetterReason::NotStored(_)), "{letter:?}");
        }
        a.monitor(&replaced).await;
        b.drain(&owner, secs(5)).await;
        assert_eq!(start_wallet(&b).await.balance().await, Ok(4));
    });
}

#[test]
fn a_node_that_hosts_keys_before_it_is_ready_takes_none_from_a_young_cluster() {
    simulate(async |world| {
        let startup = async |builder: NodeBuilder| -> Fallible<Node> {
            let node = builder.start().await?;
            host_configs(&node, &Steps::default()).await;
            Ok(node)
        };
        let [a] = world.start(["a"], startup).await.unwrap();
        let mut instances = Vec::new();
        for key in 0..8 {
            let config = a.keyed::<Config>("configs").get(key.to_string());
            instances.push(config.pid().await.unwrap());
        }

        world.start(["b"], startup).await.unwrap();
        sleep(secs(2)).await;
        assert!(instances.iter().all(|instance| a.is_alive(instance.any())));
    });
}
