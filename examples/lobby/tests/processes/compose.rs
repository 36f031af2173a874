//! The replicas of `compose.yaml`, with namespaces and dnsmasq in place of Docker. These tests do not build the image.

mod container;
mod files;
mod network;
mod service;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use self::network::{Family, in_own_network};
use self::service::Service;
use crate::client::{Client, log_in};
use crate::{http, until};

#[test]
fn scaling_and_a_kill_lose_no_match() {
    in_own_network(|| scale_and_kill(Family::V4));
}

#[test]
fn scaling_and_a_kill_lose_no_match_with_ipv6_alone() {
    in_own_network(|| scale_and_kill(Family::V6));
}

#[test]
fn replicas_that_start_together_become_one_cluster() {
    in_own_network(|| {
        let mut service = Service::new(Family::V4);
        service.start(&Vec::from_iter(1..=files::replicas()));
        assert_eq!(service.metric(1, "peers", ""), 2);
    });
}

fn scale_and_kill(family: Family) {
    let mut service = Service::new(family);
    service.start(&[1]);
    let token = log_in(&service.page(1), "ada");
    let mut matches = play_until_hosted(&service, &token, 1, &[1]);

    service.start(&[2, 3]);
    matches.extend(play_until_hosted(&service, &token, 2, &[1]));

    // The first replica had the only copy of the session and of the first matches. Docker restarts it with the same host name.
    service.kill(1);
    service.start(&[1]);
    matches.extend(play_until_hosted(&service, &token, 1, &[2, 3]));

    // Compose stops the surplus replicas at the same time.
    service.stop(&[2, 3]);
    for id in &matches {
        let result = || http::get(&service.page(1), &format!("/results/{id}"));
        let (_, scores) = until(result, |(status, _)| *status == 200);
        assert_eq!(scores, r#"{"ada":1,"bob":0}"#, "the match {id}");
    }
}

/// Starts matches through the replica `entry`, until each of `hosts` runs several. Returns their ids.
fn play_until_hosted(
    service: &Service,
    token: &str,
    entry: usize,
    hosts: &[usize],
) -> BTreeSet<String> {
    let mut client = Client::connect(&service.page(entry), token).unwrap();
    let mut ids = BTreeSet::new();
    let fewest_hosted = || {
        ids.extend([(); 6].map(|()| start_and_score(&mut client)));
        hosts.iter().map(|host| service.metric(*host, "keyed_actors", "matches")).min().unwrap()
    };
    until(fewest_hosted, |count| *count >= 3);
    ids
}

/// Returns the id of a new match, once the player has been shown a point in it.
fn start_and_score(client: &mut Client) -> String {
    client.send(&json!({"play": {"against": "bob"}}));
    let id = next_event(client, "started")["id"].take();

    client.send(&json!({"tap": {"id": id}}));
    assert_eq!(next_event(client, "scored")["id"], id);
    id.as_str().unwrap().to_owned()
}

fn next_event(client: &mut Client, kind: &str) -> Value {
    loop {
        let mut event = client.next().unwrap();
        if event.get("finished").is_none() {
            assert!(event.get(kind).is_some(), "expected {kind}, got {event}");
            return event[kind].take();
        }
    }
}
