//! The intervals, timeouts and limits of membership.

use std::time::Duration;

/// The gossip timings of one node. They should be the same, or nearly so, on all nodes of a cluster.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Config {
    /// How often a member probes another member: at least 1 ms, and 1 s by default, as in SWIM and memberlist. A longer
    /// interval detects crashes later. A shorter one sends more packets: a ping and an ack for each probe.
    pub probe_interval: Duration,
    /// How long to wait for a direct ping before asking other members to ping too. The default is 500 ms.
    ///
    /// It should exceed the round-trip time of most pings, and be at most half of `probe_interval`, because the
    /// indirect pings need the rest.
    pub probe_timeout: Duration,
    /// How often pending membership updates are gossiped. A shorter interval spreads them faster, but sends more
    /// packets. The default is 200 ms.
    pub gossip_interval: Duration,
    /// Scales the minimum suspicion timeout. A larger value gives a suspected member more time to refute. The default
    /// is 4.
    ///
    /// The minimum timeout is the product of this factor, `probe_interval`, and the base-10 logarithm of the number of
    /// members (at least 1).
    pub suspicion_factor: u32,
    /// The maximum suspicion timeout, as a multiple of the minimum. It applies while only one member reports the
    /// suspicion. The default is 6.
    pub suspicion_max_factor: u32,
    /// How often a member compares its membership table with another member's (anti-entropy). A shorter interval
    /// repairs updates that gossip missed sooner. The default is 30 s.
    ///
    /// Clusters of more than 32 members compare less often. During the first such interval after its start, a member
    /// compares once per `rejoin_interval`, because its updates may have been lost while few members had them.
    pub sync_interval: Duration,
    /// How often, on average, the cluster as a whole checks whether a down member is back, and each node retries an
    /// absent seed. A shorter interval heals partitions sooner. The default is 5 s.
    pub rejoin_interval: Duration,
    /// How long members that are down are remembered. The default is 24 h.
    ///
    /// A larger value lets longer partitions heal without a seed, but uses memory for up to [`super::DOWN_MAX`]
    /// members.
    pub down_memory: Duration,
    /// Which extensions to SWIM are enabled. All are by default; simulations disable one to measure its effect.
    pub parts: Parts,
}

/// Switches for the extensions to the basic SWIM gossip protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parts {
    /// A member that detects that it is slow itself allows its probes more time.
    pub local_health: bool,
    /// The suspicion timeout starts long, and shortens with each additional member that reports the suspicion. If this
    /// is disabled, every suspicion has the minimum timeout.
    pub dynamic_suspicion: bool,
    /// A datagram to a suspected member tells it of the suspicion.
    pub buddy: bool,
    /// Some of the members that hear of a suspicion ping the suspected member at once.
    pub vouching: bool,
    /// A member pings a suspected member itself before declaring it down.
    pub last_call: bool,
    /// In a cluster of three or more, two members must suspect a member before it is declared down, unless the deciding
    /// member hears from no other member at all.
    pub two_accusers: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            gossip_interval: Duration::from_millis(200),
            suspicion_factor: 4,
            suspicion_max_factor: 6,
            sync_interval: Duration::from_secs(30),
            rejoin_interval: Duration::from_secs(5),
            down_memory: Duration::from_secs(24 * 60 * 60),
            parts: Parts::default(),
        }
    }
}

impl Default for Parts {
    fn default() -> Self {
        Self {
            local_health: true,
            dynamic_suspicion: true,
            buddy: true,
            vouching: true,
            last_call: true,
            two_accusers: true,
        }
    }
}

impl Config {
    /// Whether all intervals are at least 1 ms, and both suspicion factors are above zero.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        let Self { probe_interval, gossip_interval, sync_interval, rejoin_interval, .. } = self;
        let intervals = [probe_interval, gossip_interval, sync_interval, rejoin_interval];
        let factors = [self.suspicion_factor, self.suspicion_max_factor];
        intervals.iter().all(|interval| interval.as_millis() > 0) && !factors.contains(&0)
    }

    /// The minimum and maximum suspicion timeouts in a cluster of `members`.
    pub(super) fn suspicion(&self, members: usize) -> (Duration, Duration) {
        let shortest = self.probe_interval * self.suspicion_factor;
        let shortest = shortest.mul_f64(log10(members).max(1.0));
        (shortest, shortest * self.suspicion_max_factor)
    }

    /// How many accusers a verdict needs in a cluster of `members`. With two members, there is no second accuser.
    pub(super) fn accusers_min(&self, members: usize) -> usize {
        if members >= 3 && self.parts.two_accusers { 2 } else { 1 }
    }

    /// How often tables are compared in a cluster of `members`: less often the larger they are.
    pub(super) fn sync_every(&self, members: usize) -> Duration {
        let more = members.saturating_sub(1) / SYNC_SCALE_FROM;
        let scale = more.checked_ilog2().map_or(1, |log| log + 2);
        self.sync_interval * scale
    }
}

/// The cluster size above which tables are compared half as often. Each further doubling adds one more interval, as in
/// memberlist.
const SYNC_SCALE_FROM: usize = 32;

/// Each member retransmits an update this many times the base-10 logarithm of the number of members, rounded up. The
/// value is the same as in memberlist. With 999 members, each sends an update 12 times to random members, so a member
/// is missed with a probability of e^-12. The next sync repairs such a miss.
const RETRANSMIT_FACTOR: u32 = 4;

/// How many times a member retransmits an update in a cluster of `members`.
pub(super) fn retransmits(members: usize) -> u32 {
    let mut rounded_up = 1;
    let mut reach = 10;
    while members + 1 > reach {
        reach = reach.saturating_mul(10);
        rounded_up += 1;
    }
    RETRANSMIT_FACTOR * rounded_up
}

fn log10(members: usize) -> f64 {
    f64::from(u32::try_from(members).unwrap_or(u32::MAX)).log10()
}

#[cfg(test)]
mod tests {
    use super::Config;

    /// Source: `pushPullScale` of memberlist.
    #[test]
    fn tables_are_compared_half_as_often_above_32_members_and_so_on() {
        let config = Config::default();
        for (members, scale) in [(0, 1), (1, 1), (32, 1), (33, 2), (64, 2), (65, 3), (1000, 6)] {
            assert_eq!(config.sync_every(members), config.sync_interval * scale, "{members}");
        }
    }
}
