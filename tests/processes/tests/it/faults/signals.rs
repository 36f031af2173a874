//! Processes that are paused or killed.

use std::time::{Duration, Instant};

use starlings_processes::faults::oracle::{self, Sending};
use starlings_processes::faults::{NodeLog, Started};

use super::pair::{Pair, settled};
use super::process::{Process, STREAMS};
use super::{goes_on, messages};

/// Lets `time` pass while polling the sending node. The length of a pause is not a condition that could be waited for.
fn pass(time: Duration, while_driving: &mut Process) {
    let until = Instant::now() + time;
    while Instant::now() < until {
        while_driving.progress();
    }
}

/// Goal: a node that is paused for less than the silent period keeps its session. Nothing is lost or duplicated, although
/// its peer keeps sending until the buffers are full.
#[test]
fn a_node_that_is_stopped_for_a_moment_keeps_its_session() {
    let mut pair = Pair::over_relay(1000, 2);
    pair.a.meet(&mut pair.b, &pair.relay.address);
    let (a, b) = (&mut pair.a, &mut pair.b);
    while goes_on(pair.epochs.count, 1, pair.epochs.sent()) {
        let before = a.progress();
        let asked = pair.epochs.begin(a, b, messages(3_000));
        a.until_sent(before + STREAMS * 10);
        for _ in 0..3 {
            b.signal("-STOP");
            pass(Duration::from_millis(700), a);
            b.signal("-CONT");
            pass(Duration::from_millis(100), a);
        }
        pair.epochs.end(a, b, &asked);
    }
    for send_log in pair.epochs.from_a.iter().chain(&pair.epochs.from_b) {
        assert!(send_log.streams.iter().all(|sent| sent.failed.is_none()), "{send_log:?}");
    }
    assert_eq!(a.nodes(), ["b@localhost"]);
    let (sent, epochs) = (pair.sent(), pair.epochs.count);
    assert_eq!(pair.judge(), sent);
    eprintln!(
        "{sent} messages came in {epochs} epochs, in each of which a node was stopped 3 times"
    );
}

/// Goal: a node that is paused for longer than the silent period is reported down with `HeartbeatTimeout`. It detects the
/// loss when it resumes, and the nodes can reconnect.
#[test]
fn a_node_that_is_stopped_for_long_is_given_up_and_comes_back() {
    let mut pair = Pair::over_relay(600, 3);
    pair.a.meet(&mut pair.b, &pair.relay.address);
    let (a, b) = (&mut pair.a, &mut pair.b);
    let asked = pair.epochs.begin(a, b, 1_000_000);
    a.until_sent(STREAMS * 10);
    b.signal("-STOP");
    let send_log = a.send_log(&asked[0]);
    assert!(send_log.streams.iter().all(|sent| sent.failed.is_some()), "{send_log:?}");
    a.settle_alone();
    b.signal("-CONT");
    pair.epochs.from_a.push(send_log);
    let send_log = b.send_log(&asked[1]);
    pair.epochs.from_b.push(send_log);
    b.settle_alone();
    pair.connect_and_drive_both(100);
    pair.a.disconnect("b@localhost");
    let downs = pair.a.log_at_end().watcher.nodes_down;
    assert_eq!(downs, ["HeartbeatTimeout", "Disconnected"]);
    pair.judge();
}

/// Goal: after a `kill -9`, no message for the old incarnation of a node reaches the next one, although that has the same
/// name, address and actor serials. All monitors of the old incarnation's actors fire.
#[test]
fn a_node_that_is_killed_leaves_nothing_to_its_next_incarnation() {
    let mut a = Process::start("a@localhost", 1000);
    let mut b = Process::start("b@localhost", 1000);
    let address = b.started.address.clone();
    let (mut send_logs, mut round) = (Vec::new(), 0);
    while goes_on(round, 4, a.progress()) {
        a.meet(&mut b, &address);
        let before = a.progress();
        let asked = a.drive(3 * round, &b.started, 1_000_000);
        a.until_sent(before + STREAMS * messages(500));
        let old = b.started.clone();
        b.kill();
        let lost = a.send_log(&asked);
        assert!(lost.streams.iter().all(|sent| sent.failed.is_some()), "{lost:?}");

        b = Process::start_at("b@localhost", 1000, &address, &[]);
        assert!(b.started.incarnation > old.incarnation);
        assert_eq!(serials(&b.started), serials(&old));
        a.meet(&mut b, &address);
        let (late, new) = (a.drive(3 * round + 1, &old, 100), b.started.clone());
        let new = a.drive(3 * round + 2, &new, 100);
        let (late, new) = (a.send_log(&late), a.send_log(&new));
        assert!(late.streams.iter().all(|sent| sent.confirmed == 0), "{late:?}");
        assert!(new.streams.iter().all(|sent| sent.confirmed == 100), "{new:?}");
        assert!(a.disconnect("b@localhost"));
        settled(|| {
            let (send_logs, received) = (std::slice::from_ref(&new), &b.log_at_end());
            oracle::complaints(Sending { send_logs, received, sender: None })
        });
        send_logs.extend([lost, late, new]);
        for send_log in send_logs.iter_mut() {
            // Streams and calls are checked against the receiver's log, and the receiver of the first two epochs is gone.
            send_log.streams.clear();
            send_log.asks.clear();
        }
        round += 1;
    }
    // Only this node's actor is left of each pair, so the remote side cannot be checked.
    for linked in send_logs.iter_mut().flat_map(|send_log| &mut send_log.pairs) {
        linked.is_settled = false;
    }
    assert!(send_logs.iter().any(|send_log| send_log.pairs.len() > 1));
    settled(|| {
        let (log, nobody) = (a.log_at_end(), NodeLog::default());
        let of_pairs = Sending { send_logs: &send_logs, received: &nobody, sender: Some(&log) };
        let of_a = Sending { send_logs: &[], received: &log, sender: None };
        [oracle::complaints(of_pairs), oracle::complaints(of_a)].concat()
    });
    eprintln!("{} messages were sent to {round} nodes that were killed", a.progress());
}

/// Returns the serials of the node's loggers.
fn serials(node: &Started) -> Vec<&str> {
    node.loggers.iter().map(|pid| pid.rsplit_once('.').unwrap().1).collect()
}
