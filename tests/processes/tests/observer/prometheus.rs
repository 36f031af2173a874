//! The metrics, alert rules and dashboard, checked with `promtool` and a real Prometheus.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use serde_json::Value;
use starlings::prelude::*;
use starlings_fixtures::free_address;
use starlings_observer::Observer;
use starlings_runtime::internal::services::NodeForServices;

use crate::diagnosed::{KIND, Till, host_tills};
use crate::programs::Process;
use crate::shop::Shop;
use crate::{has, until};
use starlings_fixtures::http::{get, send};

const MONITORING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/monitoring");

/// Returns the value of the first series with this name whose line contains `labels`, or NaN if there is none.
pub(crate) fn value(metrics: &str, name: &str, labels: &str) -> f64 {
    let line = metrics
        .lines()
        .find(|line| line.starts_with(&format!("{name}{{")) && line.contains(labels));
    line.map_or(f64::NAN, |line| line.rsplit(' ').next().unwrap().parse().unwrap())
}

#[test]
fn counts_follow_what_happens_and_outlive_their_sessions() {
    let [a, b, _c] = Shop::three();
    let scrape = || get(a.observer(), "/metrics").1;
    a.fail_prices("no rate");
    a.ok("make cache 100; make load shop@b 100");
    let sent = |metrics: &String| value(metrics, "starlings_sent_messages_total", "user");
    let before = until(scrape, |metrics| sent(metrics) > 2000.0);
    drop(b);
    let after =
        until(scrape, |metrics| value(metrics, "starlings_session_events_total", "Closed") == 1.0);
    assert!(sent(&after) >= sent(&before));
    for name in ["starlings_sent_bytes_total", "starlings_received_bytes_total"] {
        assert!(value(&after, name, "user") >= value(&before, name, "user").max(1.0), "{name}");
    }
    assert_eq!(value(&after, "starlings_actors_failed_total", "Error"), 1.0);
    assert_eq!(value(&after, "starlings_child_events_total", "Restarted"), 1.0);
    assert_eq!(value(&after, "starlings_name_events_total", "Taken"), 1.0);
    assert!((1e6..1.01e6).contains(&value(&after, "starlings_cache_bytes", "photos")));
    assert!(
        !after.contains("no rate") && !after.contains("shop@b"),
        "labels must have low cardinality: {after}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prometheus_takes_the_metrics_the_rules_and_the_queries_of_the_dashboard() {
    // No server listens there, so the store is down.
    let closed = free_address();
    let store = starlings_postgres::Postgres::new(&format!("postgres://{closed}/shop")).unwrap();
    let node = Node::builder("a@h")
        .store(store)
        .tables(TablesConfig::alone().in_memory())
        .start()
        .await
        .unwrap();
    for name in
        (0..60).map(|at| format!("cache {at}")).chain(["a \"cache\"\\\n# TYPE x".to_owned()])
    {
        node.open_cache(&name).await.unwrap().put("key", &name).unwrap();
    }
    node.open_table::<u64, u64>("orders").await.unwrap().put(&1, &1).await.unwrap();
    host_tills(std::slice::from_ref(&node)).await;
    // The time of a handler is recorded after its reply, but before the next handler begins.
    for _ in 0..2 {
        node.keyed::<Till>(KIND).get("one").total().await.unwrap();
    }
    // The series of errors exist only after the first one.
    let error = starlings_runtime::internal::services::Problem::error("Example", "a test", &"");
    node.report_problem(error);
    let observing = Observer::new("127.0.0.1:0").start(&node).await.unwrap();
    let metrics = observing.metrics().await;
    assert_eq!(
        metrics.lines().filter(|line| line.starts_with("starlings_cache_bytes{")).count(),
        51
    );
    assert_eq!(value(&metrics, "starlings_store_up", ""), 0.0);
    let [rules, dashboard] = ["alerts.yaml", "dashboard.json"]
        .map(|it| fs::read_to_string(format!("{MONITORING}/{it}")).unwrap());
    let words = [&rules, &dashboard]
        .into_iter()
        .flat_map(|it| it.split(|one: char| !one.is_ascii_lowercase() && one != '_'));
    // Only a process in a container has a memory limit. This node runs no jobs, and its store is a database that is down.
    let absent = ["memory_limit", "_jobs_", "_idempotency_keys_", "_store_measurement"];
    let is_expected = |word: &&str| {
        word.starts_with("starlings_") && !absent.iter().any(|part| word.contains(part))
    };
    for name in words.filter(is_expected).collect::<BTreeSet<_>>() {
        assert!(!value(&metrics, name, "").is_nan(), "there is no metric {name}");
    }
    if !has("promtool") {
        return;
    }
    let mut check =
        Command::new("promtool").args(["check", "metrics"]).stdin(Stdio::piped()).spawn().unwrap();
    check.stdin.take().unwrap().write_all(metrics.as_bytes()).unwrap();
    assert!(check.wait().unwrap().success(), "{metrics}");
    let tested = Command::new("promtool")
        .args(["test", "rules", "alerts_test.yaml"])
        .current_dir(MONITORING)
        .output();
    assert!(tested.as_ref().unwrap().status.success(), "{tested:?}");

    query_in_a_server(observing.address(), &dashboard);
}

fn query_in_a_server(target: SocketAddr, dashboard: &str) {
    let folder = tempfile::tempdir().unwrap();
    let scrapes = format!(
        "[{{job_name: shop, scrape_interval: 1s, static_configs: [{{targets: ['{target}']}}]}}]"
    );
    let config = format!("{{rule_files: ['{MONITORING}/alerts.yaml'], scrape_configs: {scrapes}}}");
    fs::write(folder.path().join("prometheus.yml"), config).unwrap();
    let mut server = Command::new("prometheus");
    server.args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        "--web.listen-address",
        "127.0.0.1:0",
    ]);
    let mut server =
        Process(server.current_dir(folder.path()).stderr(Stdio::piped()).spawn().unwrap());
    let mut log = BufReader::new(server.0.stderr.as_mut().unwrap()).lines().map(Result::unwrap);
    let address = log
        .find_map(|line| {
            Some(line.split_once("Listening on\"")?.1.rsplit_once("address=")?.1.to_owned())
        })
        .unwrap();
    let query = |expr: &str| {
        let body: String = expr.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let head = "POST /api/v1/query HTTP/1.0\r\nContent-Type: application/x-www-form-urlencoded";
        send(&address, head, &format!("query={body}"))
            .ok()
            .and_then(|it| serde_json::from_str::<Value>(&it.2).ok())
            .unwrap_or_default()
    };
    until(
        || query("rate(starlings_lag_seconds_count[1m])"),
        |answer| !answer["data"]["result"][0].is_null(),
    );
    assert_eq!(get(&address, "/api/v1/rules").1.matches("\"type\":\"alerting\"").count(), 20);
    for panel in serde_json::from_str::<Value>(dashboard).unwrap()["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            let expr =
                target["expr"].as_str().unwrap().replace("$job", ".*").replace("$node", ".*");
            let answer = query(&expr.replace("$__rate_interval", "1m"));
            let has_series = !answer["data"]["result"][0].is_null();
            assert!(
                answer["status"] == "success" && (has_series || expr.contains(" > ")),
                "{expr}: {answer}"
            );
        }
    }
}
