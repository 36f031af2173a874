//! The lobby under load, while its nodes fail and are replaced.

use starlings_fixtures::{assert_no_mistake_is_logged, secs};
use tokio::time::Instant;

use crate::browser::Browser;
use crate::cluster::{Cluster, NODES};
use crate::crowd::Crowd;
use crate::results::{assert_scores_are_kept, await_results};
use crate::until;

#[test]
fn matches_keep_their_scores_and_users_stay_through_a_pause_a_kill_and_a_rolling_restart() {
    let mut cluster = Cluster::new();
    cluster.start();
    let crowd = Crowd::start(&cluster);
    crowd.wait_until_all_are_served();

    pause(&mut cluster, &crowd);
    kill(&mut cluster, &crowd);
    let log_start = cluster.log().len();
    restart_all(&mut cluster, &crowd);

    crowd.lock().is_resting = true;
    let results = await_results(&cluster, &crowd);
    assert_scores_are_kept(&crowd, &results);
    assert!(crowd.lock().disconnections.is_empty());
    // A host counts residents for a while before it warns, so this is checked last.
    let warnings = cluster.warnings_from(log_start);
    assert!(warnings.is_empty(), "the rolling restart has caused warnings: {warnings:#?}");
    assert!(!cluster.has_made_files());
    assert_no_mistake_is_logged(&cluster.log());

    let Some(browser) = Browser::open(&cluster.observer_url()) else { return };
    browser.shows("#summary", &["Connected and healthy"]);
}

fn pause(cluster: &mut Cluster, crowd: &Crowd) {
    let node = node_with_most_matches(cluster);
    cluster.signal(node, "-STOP");
    crowd.lock().frozen_node = Some(node);
    let paused_at = Instant::now();
    until(|| paused_at.elapsed(), |time| *time >= secs(15));

    let shown_scores = crowd.lock().shown_scores.clone();
    cluster.signal(node, "-CONT");
    crowd.lock().frozen_node = None;
    cluster.wait_until_ready();
    // The abandoned connections lose their names to the newer ones.
    until(|| connections(cluster, node), |count| *count == 0);
    crowd.wait_until_all_are_served();
    crowd.assert_only_disconnected_from(node);

    // The node was the smaller side when it resumed, so the taps that it confirmed then may not count.
    crowd.lock().shown_scores = shown_scores;
}

fn kill(cluster: &mut Cluster, crowd: &Crowd) {
    let node = node_with_most_matches(cluster);
    let log_start = cluster.log().len();
    cluster.kill(node);
    let lost = "residents started again here because their node was lost";
    until(
        || cluster.warnings_from(log_start),
        |lines| lines.iter().any(|line| line.contains(lost)),
    );
    crowd.wait_until_all_are_served();

    cluster.start();
    crowd.wait_until_all_are_served();
    crowd.assert_only_disconnected_from(node);
}

fn restart_all(cluster: &mut Cluster, crowd: &Crowd) {
    crowd.lock().refusals.clear();
    for node in NODES {
        cluster.stop_gracefully(node);
        crowd.wait_until_all_are_served();
        cluster.start();
        crowd.assert_only_disconnected_from(node);
    }

    let refusals = crowd.lock().refusals.clone();
    assert!(refusals.is_empty(), "{refusals:?}");
}

/// Chooses among the nodes that have users, so that a fault hits both users and matches.
fn node_with_most_matches(cluster: &Cluster) -> u16 {
    let busiest = || {
        let nodes = NODES.into_iter().filter(|node| connections(cluster, *node) > 0);
        nodes.map(|node| (cluster.metric(node, "keyed_actors", "matches"), node)).max().unwrap()
    };
    let (_, node) = until(busiest, |(matches, _)| *matches > 0);
    node
}

fn connections(cluster: &Cluster, node: u16) -> u64 {
    cluster.metric(node, "actors", "lobby.connection")
}
