//! Under load and faults, every acknowledged bid stays, every auction closes, and every winner gets one mail.

use std::collections::BTreeMap;
use std::time::Duration;

use auction::lot::{Bid, Lot};
use auction::mail::Mail;
use starlings_fixtures::assert_no_mistake_is_logged;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::load::{Load, Running};
use crate::servers::{self, PostgresServer};
use crate::until;

const PAUSE: Duration = Duration::from_secs(10);

#[test]
#[ignore = "very slow"]
fn nothing_is_lost_or_repeated_on_embedded_storage() {
    run(None);
}

#[tokio::test]
#[ignore = "very slow"]
async fn nothing_is_lost_or_repeated_in_postgres() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let auctions = run(Some(servers::url(server.address)));
    assert!(server.number("select count(*) from starlings.states").await >= auctions as i64);
}

/// Returns the number of auctions.
fn run(postgres: Option<String>) -> usize {
    let mut cluster = Cluster::new(postgres);
    cluster.start();
    let load = &Load::new(&cluster.address(0));
    std::thread::scope(|scope| {
        let _running = Running(load);
        for address in (0..9).map(|index| cluster.address(index % 3)) {
            scope.spawn(move || load.run(&address));
        }
        inject_faults(&mut cluster, load);
    });
    assert_no_mistake_is_logged(&cluster.log());
    check(&cluster, load)
}

fn inject_faults(cluster: &mut Cluster, load: &Load) {
    let busiest = |cluster: &Cluster| {
        load.wait_for_progress();
        (0..3).max_by_key(|node| cluster.shards(*node) as u32).unwrap()
    };
    for _ in 0..2 {
        cluster.kill(busiest(cluster));
        load.wait_for_progress();
        cluster.start();
    }

    let paused = busiest(cluster);
    cluster.signal(paused, "-STOP");
    let start = Instant::now();
    load.wait_for_progress();
    until(|| start.elapsed(), |time| *time >= PAUSE);
    cluster.signal(paused, "-CONT");
    cluster.wait_until_ready();

    for node in 0..3 {
        load.wait_for_progress();
        cluster.stop_gracefully(node);
        cluster.start();
    }

    load.wait_for_progress();
    (0..3).for_each(|node| cluster.kill(node));
    cluster.start();
    load.wait_for_progress();
}

fn check(cluster: &Cluster, load: &Load) -> usize {
    let (client, address) = (&load.clients[0], &cluster.address(0));
    let list = || {
        let mut lots = BTreeMap::<String, Lot>::new();
        loop {
            let from = lots.keys().last().cloned().unwrap_or_default();
            let page: Vec<(String, Lot)> = client.get(address, &format!("/auctions?from={from}"));
            let is_last = page.len() <= 1;
            lots.extend(page);
            if is_last {
                return lots;
            }
        }
    };
    let lots = until(list, |lots| lots.values().all(|lot| lot.is_closed));
    load.opened.lock().iter().for_each(|id| assert!(lots.contains_key(id), "{id} is lost"));

    let history = |id| (id, client.get(address, &format!("/auctions/{id}/bids")));
    let bids: BTreeMap<&String, Vec<Bid>> = lots.keys().map(history).collect();
    for (id, bid) in load.acknowledged.lock().iter() {
        assert!(bids[id].contains(bid), "{id} has lost {bid:?}");
    }
    for (id, bid) in load.refused.lock().iter() {
        assert!(!bids[id].contains(bid), "{id} has the refused {bid:?}");
    }

    cluster.wait_until_mail_is_sent();
    for client in &load.clients {
        let won = bids.iter().filter_map(|(id, bids)| Some((id, bids.first()?)));
        let won = won.filter(|(_, bid)| bid.bidder == client.name);
        let text = |(id, bid): (_, &Bid)| format!("You have won a lot ({id}) for €{}.", bid.amount);
        let mails: Vec<Mail> = client.get(address, "/mails");
        let mut texts: Vec<String> = mails.into_iter().map(|mail| mail.text).collect();
        texts.sort();
        assert_eq!(texts, won.map(text).collect::<Vec<_>>(), "the mail of {}", client.name);
    }
    println!("{} auctions, {} acknowledged bids", lots.len(), load.acknowledged.lock().len());
    lots.len()
}
