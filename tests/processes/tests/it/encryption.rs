//! The choice of encryption, and the refusal of short cookies, over real sockets.

use starlings::inspection::{Cell, Query};
use starlings::nodes::Encryption;
use starlings::prelude::*;
use starlings_fixtures::tcp;

mod recordings;

const SHORT: &str = "fifteen bytes..";
const LONG: &str = "0123456789abcdef";
const REMEDY: &str = "openssl rand -hex 32";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_shows_a_plain_session_only_if_both_nodes_have_turned_encryption_off() {
    use Encryption::{Off, On};

    for (dials, listens) in [(On, On), (On, Off), (Off, On), (Off, Off)] {
        let a = tcp::builder("a@localhost").encryption(dials).start().await.unwrap();
        let b = tcp::builder("b@localhost").encryption(listens).start().await.unwrap();
        a.connect_to(b.name()).at(b.address().unwrap()).await.unwrap();

        let sessions = a.report(a.name(), Query::new("sessions")).await.unwrap();
        let expected = Cell::from(dials == On || listens == On);
        assert_eq!(sessions.cell(0, "is_encrypted"), Some(&expected), "{dials:?} {listens:?}");
        tokio::join!(a.shutdown(), b.shutdown());
    }
}

// promise: node.short-cookie: A node whose cookies all have fewer than 16 bytes listens and dials only on loopback.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_cookie_works_beyond_loopback_only_beside_a_long_one() {
    let everywhere = |name| tcp::builder(name).listen("0.0.0.0:0");
    let refusal = everywhere("b@localhost").cookie(SHORT).start().await.unwrap_err().to_string();
    assert!(refusal.contains(REMEDY), "{refusal}");

    let rotating = everywhere("b@localhost").cookies([SHORT, LONG]).start().await.unwrap();
    let beyond = rotating.address().unwrap();
    let local = tcp::builder("a@localhost").cookie(SHORT).start().await.unwrap();
    let refusal = local.connect_to(rotating.name()).at(&beyond).await.unwrap_err().to_string();
    assert!(refusal.contains(REMEDY), "{refusal}");

    let loopback = beyond.replace("0.0.0.0", "127.0.0.1");
    local.connect_to(rotating.name()).at(loopback).await.unwrap();
}
