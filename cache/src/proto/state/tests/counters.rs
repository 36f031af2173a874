//! The periods of counters, and counters with many shares.

use std::time::Duration;

use super::{Net, Now, Outbox, SECOND, Saved, State, instance};
use crate::proto::ReplicaId;
use crate::proto::entry::{Dot, Entry, Period, SHARE, Share};

const MILLI: Duration = Duration::from_millis(1);

impl Net {
    fn count_for(&mut self, name: &str, ttl: Duration) -> i64 {
        let count = |state: &mut State, now, outbox: &mut Outbox| {
            state.count(now, b"k", 1, Some(ttl), outbox)
        };
        self.act(name, count).unwrap().unwrap()
    }

    /// When the share of a replica expires on that replica.
    fn own_end(&self, name: &str) -> Option<Duration> {
        let state = &self.replicas[&instance(name)];
        state.writes_of(b"k").iter().find(|share| share.dot().replica == state.store.me())?.end()
    }

    /// Has what is due arrive after a delay.
    fn deliver_after(&mut self, delay: Duration) {
        while self.elapse(self.now) {}
        self.now += delay;
        self.deliver();
    }

    /// Gives replica `a` a share of another one, in the 32 bytes that earlier builds wrote.
    fn restore_earlier_share(&mut self, start: u64, added: i64, left: Option<Duration>) {
        self.act("a", |state: &mut State, now: Now, _| {
            let replica =
                state.store.replicas_mut().add(&ReplicaId { instance: instance("old"), start });
            let bytes = Share { begun: 1, added, ..Share::default() }.to_bytes(Period::NONE);
            let dot = Dot { replica, number: 1 };
            let saved = Saved {
                dot,
                stamp: start,
                renews: None,
                form: SHARE,
                left,
                key: b"k",
                value: &bytes[..32],
            };
            state.restore_write(now.at, &saved);
        });
    }
}

fn pair() -> Net {
    let mut net = Net::new(&["a", "b"]);
    net.connect("a", "b");
    net.run(10 * SECOND);
    net
}

/// Sequence: b joins the period 30 ms late, and a hears of that 30 ms later. So b's share outlives a's by 60 ms.
// promise: cache.period: A counter that `increment_with_ttl` created restarts from zero once per time to live, however
// many connected nodes add to it. A rate limit that is built on such a counter therefore admits its limit in each
// period, give or take the additions that are still in transit between nodes.
#[test]
fn the_first_share_that_expires_ends_the_period() {
    let mut net = pair();
    let began = net.now;
    net.count_for("a", SECOND);
    net.deliver_after(30 * MILLI);
    assert_eq!(net.count_for("b", SECOND), 2);
    net.deliver_after(30 * MILLI);
    // The server has not run since the period ended.
    net.now = began + SECOND;
    assert_eq!(net.count_for("a", SECOND), 1);
    assert_eq!(net.own_end("a"), Some(began + 2 * SECOND));

    // b counts once more in the old period. That share reaches a after the period has ended there.
    assert_eq!(net.count_for("b", SECOND), 3);
    net.deliver_after(10 * MILLI);
    assert_eq!(net.count_for("a", SECOND), 2);
    assert_eq!(net.own_end("a"), Some(began + 2 * SECOND));
    net.run(SECOND / 2);
    assert_eq!(net.sums("k"), [Some(2); 2]);
}

#[test]
fn periods_that_began_apart_merge_and_end_together() {
    let mut net = Net::new(&["a", "b"]);
    net.count_for("a", 60 * SECOND);
    net.run(20 * SECOND);
    net.count_for("b", 60 * SECOND);
    net.connect("a", "b");
    net.run(20 * SECOND);
    assert_eq!(net.count_for("b", 60 * SECOND), 3);
    net.run(19 * SECOND);
    assert_eq!(net.sums("k"), [Some(3); 2]);
    net.run(2 * SECOND);
    assert_eq!(net.sums("k"), [None; 2]);
}

#[test]
fn a_share_of_an_earlier_build_is_joined_unless_it_is_left_over() {
    let mut net = Net::new(&["a"]);
    net.restore_earlier_share(1, 5, Some(SECOND));
    let periods = |net: &Net| -> Vec<_> {
        let shares = net.replicas[&instance("a")].writes_of(b"k");
        shares.iter().map(Entry::period).collect()
    };
    assert_eq!(periods(&net), [Period::NONE]);
    assert_eq!(net.count_for("a", 60 * SECOND), 6);
    assert_eq!(net.own_end("a"), Some(SECOND));
    net.now = SECOND;
    net.restore_earlier_share(2, 5, Some(20 * MILLI));
    for _ in 0..2 {
        net.count_for("a", 60 * SECOND);
        assert_eq!(net.own_end("a"), Some(61 * SECOND));
    }
}

#[test]
fn the_running_sum_comes_back_from_beyond_its_range() {
    let mut net = Net::new(&["a"]);
    net.restore_earlier_share(1, i64::MAX - 1, None);
    assert_eq!(net.count("a", "k", 10), i64::MAX);
    assert_eq!(net.count("a", "k", -5), i64::MAX);
    assert_eq!(net.count("a", "k", -7), i64::MAX - 3);
}

/// Method: one share is changed behind the back of the sum. A count that read all shares would notice.
#[test]
fn a_count_does_not_read_the_shares_of_other_replicas() {
    for left in [None, Some(60 * SECOND)] {
        let mut net = Net::new(&["a"]);
        for start in 1..=100 {
            net.restore_earlier_share(start, 1, left);
        }
        assert_eq!(net.count("a", "k", 1), 101);
        net.act("a", |state, _, _| {
            let shares = state.writes_of(b"k");
            let share =
                shares.iter().find(|share| share.dot().replica != state.store.me()).unwrap();
            let altered = Share { added: 1000, ..share.share() };
            state.store.alter_share(share.with_share(altered));
        });
        assert_eq!(net.count("a", "k", 1), 102);
    }
}
