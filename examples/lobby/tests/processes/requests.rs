//! What a single client sees: logins, a match that moves, bad requests, and why its socket is closed.

use serde_json::json;

use crate::client::{Client, log_in, try_log_in};
use crate::cluster::{Cluster, NODES};
use crate::{http, until};

fn join(cluster: &Cluster, node: u16, user: &str) -> Client {
    let address = cluster.address(node);
    let mut client = Client::connect(&address, &log_in(&address, user)).unwrap();
    client.send(&json!({"join": {"room": "hall"}}));
    assert_eq!(client.next().unwrap()["joined"]["room"], "hall");
    client
}

#[test]
fn a_socket_is_told_whether_a_newer_login_or_a_shutdown_has_closed_it() {
    let mut cluster = Cluster::new();
    cluster.start();
    let mut older = join(&cluster, 0, "ada");
    let mut newer = join(&cluster, 1, "ada");
    assert_eq!(older.next(), Err("code 4000".to_owned()));

    cluster.stop_gracefully(1);
    assert_eq!(newer.next(), Err("code 1012".to_owned()));
}

#[test]
fn a_match_keeps_its_score_when_its_node_shuts_down() {
    let mut cluster = Cluster::new();
    cluster.start();
    let mut ada = join(&cluster, 0, "ada");
    ada.send(&json!({"play": {"against": "bob"}}));
    let id = ada.next().unwrap()["started"]["id"].as_str().unwrap().to_owned();
    ada.send(&json!({"tap": {"id": id}}));

    let has_run_it = |node: &u16| cluster.metric(*node, "keyed_starts_total", "matches") > 0;
    let host = until(|| NODES.into_iter().find(has_run_it), Option::is_some).unwrap();
    cluster.stop_gracefully(host);

    let result = || http::get(&cluster.address((host + 1) % 3), &format!("/results/{id}"));
    let (_, scores) = until(result, |(status, _)| *status == 200);
    assert_eq!(scores, r#"{"ada":1,"bob":0}"#);
}

#[test]
fn bad_requests_are_refused_and_only_an_oversized_one_closes_the_socket() {
    let mut cluster = Cluster::new();
    cluster.start();
    let address = cluster.address(0);
    for name in ["", " ", "ada ", "a\nb", &"a".repeat(41)] {
        assert_eq!(try_log_in(&address, name).0, 400, "{name:?}");
    }
    assert_eq!(try_log_in(&address, &"я".repeat(40)).0, 200);
    assert!(Client::connect(&address, "guess").unwrap_err().to_string().contains("401"));

    let mut client = Client::connect(&address, &log_in(&address, "ada")).unwrap();
    for request in [json!({"dance": {}}), json!({"say": {"text": "in no room"}})] {
        client.send(&request);
        assert!(client.next().unwrap()["refused"]["why"].is_string());
    }

    client.send(&json!({"say": {"text": "a".repeat(2000)}}));
    assert!(client.next().is_err());
}
