//! Tests of the limits on the number and duration of handshakes, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::mpsc;

use super::*;
use crate::proto::places::SPARED;

/// A connection of which a test only reads the address.
fn connection(remote: String) -> Connection {
    Connection::new(tokio::io::empty(), tokio::io::sink(), remote)
}

/// Goal: no more handshakes run than there are slots. A new connection evicts a handshake that has stalled beyond its
/// grace period, and no handshake outlasts the timeout.
#[tokio::test(start_paused = true)]
async fn no_more_run_at_once_and_none_for_longer_than_they_may() {
    let handshakes = Handshakes::default();
    let (sender, arriving) = mpsc::channel(2 * PIPE_HANDSHAKES_MAX);
    for n in 0..PIPE_HANDSHAKES_MAX {
        sender.send(format!("stalls {n}")).await.unwrap();
    }
    sender.send("comes last".to_owned()).await.unwrap();
    let arriving = Mutex::new(arriving);
    let accepted = AtomicUsize::new(0);
    let running = Arc::new(AtomicUsize::new(0));
    let most = Arc::new(AtomicUsize::new(0));
    let start = tokio::time::Instant::now();
    let accept = || async {
        let word = arriving.lock().await.recv().await.unwrap();
        accepted.fetch_add(1, Ordering::SeqCst);
        Ok((word.clone(), word))
    };
    let handshake = |word: String, remote| {
        let running = Running::new(&running, &most);
        async move {
            if word.starts_with("stalls") {
                std::future::pending::<()>().await;
            }
            drop(running);
            Ok(connection(remote))
        }
    };
    {
        let mut next = std::pin::pin!(handshakes.next(accept, handshake));
        let early = timeout(SPARED / 2, &mut next).await;
        assert!(early.is_err(), "there is no room for the last one");
        assert_eq!(accepted.load(Ordering::SeqCst), PIPE_HANDSHAKES_MAX);
        assert_eq!(next.await.unwrap().remote_address, "comes last");
        assert_eq!(start.elapsed(), SPARED);
    }
    let mut next = std::pin::pin!(handshakes.next(accept, handshake));
    assert!(timeout(HANDSHAKE_TIMEOUT, &mut next).await.is_err(), "no other connection arrives");
    assert_eq!(running.load(Ordering::SeqCst), 0, "stalled handshakes are dropped");
    assert!(most.load(Ordering::SeqCst) <= PIPE_HANDSHAKES_MAX + 1);
}

/// Counts the values that are alive.
struct Running(Arc<AtomicUsize>);

impl Running {
    fn new(running: &Arc<AtomicUsize>, most: &AtomicUsize) -> Self {
        let count = running.fetch_add(1, Ordering::SeqCst) + 1;
        most.fetch_max(count, Ordering::SeqCst);
        Self(running.clone())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Goal: a failed handshake is not an error of the listener.
#[tokio::test(start_paused = true)]
async fn who_comes_behind_one_that_fails_is_next() {
    let handshakes = Handshakes::default();
    let words = Mutex::new(vec!["good", "fails"]);
    let accept = || async {
        match words.lock().await.pop() {
            Some(word) => Ok((word, word.to_owned())),
            None => std::future::pending().await,
        }
    };
    let handshake = |word, remote| async move {
        let good = word == "good";
        if good { Ok(connection(remote)) } else { Err(io::ErrorKind::InvalidData.into()) }
    };
    assert_eq!(handshakes.next(accept, handshake).await.unwrap().remote_address, "good");
}

/// Goal: handshakes continue if the operating system fails to accept a connection.
#[tokio::test(start_paused = true)]
async fn handshakes_outlive_a_failed_accept() {
    let handshakes = Handshakes::default();
    let accepted = AtomicUsize::new(0);
    let accept = || async {
        match accepted.fetch_add(1, Ordering::SeqCst) {
            0 => Ok(((), "first".to_owned())),
            1 => Err(io::ErrorKind::OutOfMemory.into()),
            _ => std::future::pending().await,
        }
    };
    let handshake = |(), remote| async move {
        tokio::time::sleep(HANDSHAKE_TIMEOUT / 2).await;
        Ok(connection(remote))
    };
    assert!(handshakes.next(accept, handshake).await.is_err());
    assert_eq!(handshakes.next(accept, handshake).await.unwrap().remote_address, "first");
}

/// Goal: probes that hang up are counted but not logged, and all failed handshakes are logged as one kind.
#[tokio::test(start_paused = true)]
async fn a_thousand_failed_handshakes_are_counted_and_told_once() {
    for (error, warnings) in [(io::ErrorKind::UnexpectedEof, 0), (io::ErrorKind::InvalidData, 1)] {
        let refusals = Handshakes::default().refusals();
        for port in 0..1000 {
            let fails = async { Err(error.into()) };
            assert!(with_timeout(fails, format!("h:{port}"), refusals.clone()).await.is_none());
        }
        assert_eq!(
            (refusals.count().load(Ordering::Relaxed), refusals.warnings()),
            (1000, warnings)
        );
    }
}
