//! Bad requests and bad clients.

use std::io::{BufRead as _, BufReader, Read as _};

use auction::house::WRITES_PER_MINUTE_MAX;
use serde_json::json;

use crate::client::Client;
use crate::cluster::Cluster;

#[test]
fn bad_requests_are_refused_and_change_nothing() {
    let mut cluster = Cluster::new(None);
    cluster.start();
    let (a, b) = (&cluster.address(0), &cluster.address(1));
    let (ada, stranger) = (Client::sign_up(a, "ada"), Client::default());
    let account = |name: &str| json!({"name": name, "email": "x", "token": "1".repeat(32)});
    let sign_up = |name: &str| stranger.post(b, "/accounts", account(name)).0;
    assert_eq!(sign_up("ada"), 409);
    for name in ["", " ada", "a\nb", "ada\u{200b}", "\u{202e}ada", "\u{3164}", &"a".repeat(41)] {
        assert_eq!(sign_up(name), 400, "{name:?}");
    }
    assert_eq!(sign_up(&"a".repeat(5_000)), 413);

    assert_eq!(ada.open(b, "vase", "a vase", 600), 200);
    assert_eq!(ada.open(b, "vase", "another vase", 600), 409);
    assert_eq!(ada.open(b, "a%2Fb", "a jug", 600), 400);
    assert_eq!(ada.open(b, "-0", "a jug", 600), 400);
    assert_eq!(ada.open(b, "jug", "", 600), 400);
    assert_eq!(ada.open(b, "jug", "a jug", 0), 400);
    assert_eq!(ada.open(b, "jug", "a jug", u64::MAX), 400);
    assert_eq!(ada.bid(b, "jug", 10), 404);
    assert_eq!(ada.post(b, "/auctions/vase/bids", json!({"amount": -1})).0, 422);
    assert_eq!(stranger.bid(b, "vase", 10), 401);
    assert_eq!(Client { token: "guessed".into(), ..stranger }.bid(b, "vase", 10), 401);

    let mut statuses = (0..10 * WRITES_PER_MINUTE_MAX).map(|_| ada.bid(b, "vase", 0));
    assert_eq!(statuses.find(|status| *status != 409), Some(429));
    let lots: Vec<(String, auction::lot::Lot)> = ada.get(a, "/auctions");
    assert!(matches!(&lots[..], [(_, lot)] if lot.title == "a vase" && lot.bids.is_empty()));
}

#[test]
#[ignore = "very slow"]
fn a_client_that_never_reads_holds_up_no_bid_no_watcher_and_no_shutdown() {
    let mut cluster = Cluster::new(None);
    cluster.start();
    let (a, b) = (&cluster.address(0), &cluster.address(1));
    // With these names, each event has about 2 KB, and all events are several times more than the buffers hold.
    let clients = ["🦆", "🦉", "🦅", "🦜"].map(|bird| Client::sign_up(a, &bird.repeat(40)));
    assert_eq!(clients[0].open(a, "vase", "a vase", 600), 200);
    let mut unread = clients[0].watch(b, "vase");
    let mut events = BufReader::new(clients[1].watch(b, "vase")).lines().map(Result::unwrap);

    let event = |count| format!("\"bid_count\":{count},");
    for (amount, client) in (1..=400).zip(clients.iter().cycle()) {
        assert_eq!(client.bid(a, "vase", amount), 200);
        assert!(events.any(|line| line.contains(&event(amount))));
    }
    cluster.stop_gracefully(1);

    let mut buffered = Vec::new();
    unread.read_to_end(&mut buffered).unwrap();
    let buffered = String::from_utf8_lossy(&buffered);
    assert!(buffered.contains(&event(1)));
    assert!(!buffered.contains(&event(400)), "the connection must have been full");
}
