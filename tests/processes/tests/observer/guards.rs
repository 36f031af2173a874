//! The requests that the observer's port refuses, and the limits on the resources that clients can use.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::Value;
use starlings::inspection::Reports;
use starlings_fixtures::{DEADLINE, alone};
use starlings_observer::{Observer, ObserverError};

use crate::shop::Shop;
use crate::until;
use starlings_fixtures::http::{get, send};

const TOKEN: &str = "a-token-of-the-tests";

fn api(address: &str, token: &str, query: &str) -> (u16, Value) {
    let head = format!(
        "GET /api/report?{query} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}"
    );
    let (status, _, body) = send(address, &head, "").unwrap();
    (status, serde_json::from_str(&body).unwrap_or_else(|_| body.into()))
}

// promise: observer.token: No report is served without the observer's access token, and nothing can be changed through
// the observer's port.
#[test]
fn a_foreign_host_a_wrong_token_and_a_change_are_refused() {
    let shop = Shop::start("shop@a", None);
    let (address, token) = (shop.observer(), shop.token());
    let status = |head: String| send(address, &head, "").map_or(0, |answer| answer.0);
    for path in ["/", "/metrics", "/api/report?name=node"] {
        let head =
            |host| format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}");
        assert_eq!(
            (status(head("evil.example")), status(head("localhost:1"))),
            (403, 200),
            "{path}"
        );
        assert_eq!(status(head("localhost").replace("GET", "POST")), 405);
    }
    assert_eq!(status("GET /health/live HTTP/1.1\r\nHost: shop-0.shop".to_owned()), 200);
    assert_eq!(get(address, "/api/report?name=node").0, 401);
    assert_eq!(api(address, &token[1..], "name=node").0, 401);
    assert_eq!(api(address, token, "name=node&limit=-1").0, 400);
    assert_eq!(api(address, token, &format!("name=node&filter={}", "x".repeat(2000))).0, 400);
    assert_ne!(
        status(format!("GET / HTTP/1.1\r\nHost: localhost\r\nCookie: {}", "x".repeat(100_000))),
        200
    );
    let (_, head, page) = send(address, "GET / HTTP/1.1\r\nHost: localhost", "").unwrap();
    assert!(head.contains("frame-ancestors 'none'") && !head.contains("access-control"), "{head}");
    assert!(!page.contains("shop@a") && !page.contains(token));
}

#[test]
fn a_thousand_slow_readers_keep_out_no_probe_and_hold_few_files() {
    let shop = Shop::start("shop@a", None);
    let files = || {
        std::fs::read_dir(format!("/proc/{}/fd", shop.process.0.id())).map_or(0, Iterator::count)
    };
    let before = files();
    // This process may be limited to 1,024 open files, so it drops the connections that the observer must have closed.
    let mut slow = std::collections::VecDeque::new();
    for at in 0..1000 {
        let mut stream = TcpStream::connect(shop.observer()).unwrap();
        stream
            .write_all(if at % 2 == 0 {
                b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"
            } else {
                b"GET /metr"
            })
            .unwrap();
        slow.push_back(stream);
        if at % 50 == 0 {
            assert_eq!(get(shop.observer(), "/health/live").0, 200);
            assert!(files() <= before + 140, "{} files", files());
        }
        if slow.len() > 400 {
            let mut oldest = slow.pop_front().unwrap();
            oldest.set_read_timeout(Some(DEADLINE)).unwrap();
            let read = oldest.read_to_end(&mut Vec::new());
            assert!(!read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock));
        }
    }
    until(files, |files| *files <= before + 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_browsers_cost_what_one_does_and_an_expensive_report_is_made_rarely() {
    let node = alone().await;
    let made = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&made);
    Reports::of(&node).add_blocking("dear", &["count"], move |_, rows| {
        rows.note_cost(Duration::from_secs(2));
        rows.push([(count.fetch_add(1, Ordering::Relaxed) + 1).into()]);
    });
    let observing = Observer::new("127.0.0.1:0").token(TOKEN).start(&node).await.unwrap();
    let address = observing.address().to_string();
    let ask = || api(&address, TOKEN, "name=dear").1["answers"][0].take();
    std::thread::scope(|scope| {
        for _ in 0..10 {
            scope.spawn(|| until(ask, |answer| answer[0]["age"].as_f64() > Some(2500.0)));
        }
    });
    assert_eq!(made.load(Ordering::Relaxed), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_that_hangs_holds_two_threads() {
    let node = alone().await;
    let (begun, lock) = (Arc::new(AtomicU32::new(0)), Arc::new(std::sync::Mutex::new(())));
    let (count, waited) = (Arc::clone(&begun), Arc::clone(&lock));
    Reports::of(&node).add_blocking("hangs", &[], move |_, _| {
        count.fetch_add(1, Ordering::Relaxed);
        drop(waited.lock());
    });
    let address =
        Observer::new("127.0.0.1:0").token(TOKEN).start(&node).await.unwrap().address().to_string();
    let _held = lock.lock().unwrap();
    std::thread::scope(|scope| {
        for filter in 0..8 {
            let address = &address;
            let ask = move || {
                api(address, TOKEN, &format!("name=hangs&filter={filter}")).1["answers"][0][1]
                    .take()
            };
            scope.spawn(move || {
                until(ask, |answer| answer["is_timeout"] == true || answer["error"].is_string())
            });
        }
    });
    assert_eq!(begun.load(Ordering::Relaxed), 2);
    assert!(get(&address, "/metrics").1.contains("starlings_reports_failed{node=\"a@h\"} 0"));
}

/// To test with a million actors, set `STARLINGS_ACTORS=1000000` and use `--release`.
#[test]
fn of_very_many_actors_few_rows_leave_the_node() {
    let len: u64 = std::env::var("STARLINGS_ACTORS").map_or(30_000, |len| len.parse().unwrap());
    let shop = Shop::start("shop@a", None);
    shop.ok(&format!("make crowd {len}"));
    let ask = || {
        api(shop.observer(), shop.token(), "name=actors&sort=oldest&limit=99999999").1["answers"][0]
            [1]
        .take()
    };
    let actors = until(ask, |actors| actors["total"].as_u64() > Some(len));
    assert_eq!(actors["rows"].as_array().unwrap().len(), 500);
    let (_, metrics) = get(shop.observer(), "/metrics");
    assert!(
        metrics.contains(&format!("type=\"shop.cart\"}} {}", len + 12)) && metrics.len() < 20_000,
        "{metrics}"
    );
}

#[tokio::test]
async fn an_observer_that_cannot_start_says_why_and_one_that_runs_ends_with_its_node() {
    let node = alone().await;
    let short = Observer::new("127.0.0.1:0").token("secret").start(&node).await;
    assert!(matches!(short, Err(ObserverError::BadToken)));
    let address = Observer::new("127.0.0.1:0").start(&node).await.unwrap().address().to_string();
    for place in [&*address, "9911"] {
        let error = Observer::new(place).start(&node).await.unwrap_err();
        assert!(error.to_string().contains(&format!("cannot listen on {place}")), "{error}");
    }
    // This call blocks the program's only thread, and the node has no service thread.
    assert!(get(&address, "/metrics").1.contains("starlings_actors_spawned_total"));
    node.shutdown().await;
    until(|| get(&address, "/health/live").0, |status| *status == 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_port_is_free_when_the_shutdown_returns() {
    for _ in 0..10 {
        let node = alone().await;
        let observing = Observer::new("127.0.0.1:0").token(TOKEN).start(&node).await.unwrap();
        node.shutdown().await;
        std::net::TcpListener::bind(observing.address()).unwrap();
    }
}
