//! The histograms, the metrics of keyed actors and tables, and the number of series.

use std::time::Duration;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, alone, memory};
use starlings_observer::Observer;
use starlings_replication::internal::reports::ReportsForServers;

use crate::diagnosed::{KIND, Till, TillMethods as _, host_tills, row_where, text};
use crate::prometheus::value;

async fn metrics(node: &Node) -> String {
    Observer::new("127.0.0.1:0").start(node).await.unwrap().metrics().await
}

#[tokio::test]
async fn handlers_and_calls_are_timed_by_type_and_method() {
    let node = alone().await;
    let till = node.spawn::<Till>(()).await.unwrap();
    for _ in 0..3 {
        till.count(Duration::from_millis(30)).await.unwrap();
    }
    (0..50_000).for_each(|_| till.ring().unwrap());
    till.total().await.unwrap();

    let metrics = metrics(&node).await;
    for name in ["starlings_handler_duration_seconds", "starlings_call_duration_seconds"] {
        let of_count = |suffix, labels| value(&metrics, &format!("{name}_{suffix}"), labels);
        assert_eq!(of_count("count", r#"type="shop.till",method="count""#), 3.0, "{metrics}");
        assert!(of_count("sum", r#"method="count""#) >= 0.09);
        let bucket = |bound| {
            let is_bucket = |line: &&str| {
                line.starts_with(name) && line.contains(bound) && line.contains("\"count\"")
            };
            metrics.lines().find(is_bucket).unwrap().rsplit(' ').next().unwrap()
        };
        assert_eq!([bucket("le=\"0.025\""), bucket("le=\"+Inf\"")], ["0", "3"]);
    }
    let rings = value(&metrics, "starlings_handler_duration_seconds_count", "\"ring\"");
    assert!((49_000.0..51_000.0).contains(&rings), "{rings}");
}

struct Clock;

#[actor(name = "shop.clock")]
impl Clock {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.continue_with(7_u8);
        Self
    }

    #[info]
    fn tick(&self, _: u8, cx: &mut Cx<Self>) {
        cx.continue_with("jam");
    }

    #[info]
    fn jam(&self, why: &'static str) -> Result<(), &'static str> {
        Err(why)
    }
}

#[tokio::test]
async fn the_info_methods_of_a_type_share_one_series() {
    let node = alone().await;
    let clock = node.spawn::<Clock>(()).await.unwrap();
    node.monitor(&clock).await;

    let metrics = metrics(&node).await;
    let labels = r#"type="shop.clock",method="(events)""#;
    assert_eq!(value(&metrics, "starlings_handler_duration_seconds_count", labels), 2.0);
    assert_eq!(value(&metrics, "starlings_method_crashes_total", labels), 1.0);
    assert!(!metrics.contains(r#"method="tick""#), "{metrics}");
}

#[tokio::test]
async fn keys_and_reasons_add_no_series() {
    let node = alone().await;
    host_tills(std::slice::from_ref(&node)).await;
    let crash = async |keys: std::ops::Range<u64>| {
        for key in keys.clone() {
            let key = format!("<b>\x1b[2J\"{key}");
            node.keyed::<Till>(KIND).get(&key).jam(key).unwrap();
        }
        row_where(&node, "keyed", |row| row["crashes"] == keys.end.into()).await;
        metrics(&node).await
    };
    let few = crash(0..3).await;
    let many = crash(3..3000).await;
    assert_eq!(many.lines().count(), few.lines().count());
    assert!(!many.contains("<b>") && !many.contains('\x1b'), "{many}");
    assert_eq!(value(&many, "starlings_keyed_shards", KIND), 8.0);
    assert_eq!(value(&many, "starlings_method_crashes_total", "\"jam\""), 3000.0);
    let failure = row_where(&node, "events", |row| text(row, "topic") == "failures").await;
    assert!(text(&failure, "key").starts_with("tills/<b>\x1b[2J"), "{failure:?}");
}

struct Safe;

#[actor(name = "shop.safe")]
impl Safe {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved::<u64>().await?;
        cx.save(&1_u64).await?;
        Ok(Self)
    }
}

#[tokio::test]
async fn the_tables_show_their_term_their_file_their_followers_and_their_saves() {
    let folder = tempfile::tempdir().unwrap();
    let network = MemoryNetwork::default();
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let tables =
            TablesConfig::voters(["a@h", "b@h", "c@h"]).stored_in(folder.path().join(name));
        let node = memory::builder(&network, name).tables(tables).start().await.unwrap();
        node.connect_to("a@h").at("memory:a").await.ok();
        nodes.push(node);
    }
    nodes[0].tables().all_voters_ready().await.unwrap();
    let name = nodes[0].tables().voters().leader.unwrap();
    nodes.sort_by_key(|node| *node.name() != name);
    let (leader, follower) = (&nodes[0], &nodes[1]);
    follower.shutdown().await;
    Supervisor::one_for_one()
        .child(spec::<Safe>(()).cluster_name("safe"))
        .start(leader)
        .await
        .unwrap();

    let metrics = metrics(leader).await;
    let lag = value(&metrics, "starlings_tables_follower_lag_entries", follower.name().as_str());
    assert!(lag >= 1.0, "{metrics}");
    assert!(value(&metrics, "starlings_tables_term", "") >= 1.0);
    assert!(value(&metrics, "starlings_tables_events_total", "\"Leader\"") >= 1.0);
    assert!(value(&metrics, "starlings_tables_file_bytes", "") >= 4096.0);
    assert_eq!(value(&metrics, "starlings_save_duration_seconds_count", ""), 1.0);
}

#[tokio::test]
async fn a_block_that_has_ended_between_two_reports_is_still_shown_as_lag() {
    let [a, _b] = memory::cluster(&MemoryNetwork::default(), ["a", "b"]).await;
    let reports = starlings::inspection::Reports::of(&a);
    // The report is made on another thread, while this one, the program's only thread, is blocked.
    let blocked = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            reports.make("node".into()).await.unwrap();
            tokio::time::interval_at(
                tokio::time::Instant::now() + Duration::from_millis(400),
                DEADLINE,
            )
            .tick()
            .await;
        });
    });
    blocked.join().unwrap();
    let lag = crate::diagnosed::rows(&a, "node").await.remove(0).remove("lag");
    assert!(lag >= Some(Duration::from_millis(400).into()), "{lag:?}");
}
