//! The faults that are injected while the clients run.

use std::time::Duration;

use adya::r#gen::Rng;
use starlings_processes::teller::TELLERS;
use tokio::time::{Instant, sleep_until};

use super::clients::Workload;
use super::relay::Link;
use super::run::Run;
use super::tellers::ALL;

/// Longer than the 5 s after which a write fails with `Unknown`.
const BEYOND_WRITE_TIMEOUT: Duration = Duration::from_secs(6);

/// Well beyond the 11 s after which a silent node loses its session and its locks. No random fault is longer.
const BEYOND_SESSION_MS: u64 = 18_000;

/// The faults of every run.
pub(super) const SHORT_PLAN: [Fault; 5] = [
    // The holder wakes up to requests with a token that is out of date.
    Fault { kind: Kind::Pause, victim: Victim::LockHolder, time: Duration::ZERO },
    Fault { kind: Kind::Restart, victim: Victim::Leader, time: Duration::ZERO },
    Fault { kind: Kind::Kill, victim: Victim::Leader, time: Duration::ZERO },
    // The follower's writes are committed, and it has to learn that from `settle`.
    Fault { kind: Kind::SilenceIncoming, victim: Victim::Follower, time: BEYOND_WRITE_TIMEOUT },
    // The leader's writes are not committed, and it has to learn that from `settle`.
    Fault { kind: Kind::SilenceBoth, victim: Victim::Leader, time: BEYOND_WRITE_TIMEOUT },
];

/// The endless sequence of further faults in a long run. First a follower loses two sessions in a row, each with writes
/// that are committed without its knowledge, which random faults would rarely cause. The rest is random.
pub(super) fn long_plan(seed: u64) -> impl Iterator<Item = Fault> {
    let time = Duration::from_millis(BEYOND_SESSION_MS);
    let lost_session = Fault { kind: Kind::SilenceIncoming, victim: Victim::Follower, time };
    let mut random = Rng::new(seed);
    [lost_session; 2].into_iter().chain(std::iter::repeat_with(move || Fault::random(&mut random)))
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    kind: Kind,
    victim: Victim,
    /// The fault lasts at least this long. If it leaves two nodes unharmed, it also lasts until they make progress.
    time: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// SIGKILL, then a new start.
    Kill,
    /// SIGKILL for all nodes at once, then a new start.
    KillAll,
    /// A graceful shutdown, then a new start.
    Restart,
    /// The victim's connections are closed.
    Disconnect,
    /// Only its connection to one other node is closed.
    DisconnectOne,
    /// Its connections stay open, but nothing reaches it.
    SilenceIncoming,
    /// Nothing that it sends arrives.
    SilenceOutgoing,
    SilenceBoth,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Leader,
    Follower,
    LockHolder,
}

impl Fault {
    fn random(random: &mut Rng) -> Self {
        let kinds = [
            Kind::Pause,
            Kind::Kill,
            Kind::KillAll,
            Kind::Restart,
            Kind::Disconnect,
            Kind::DisconnectOne,
            Kind::SilenceIncoming,
            Kind::SilenceOutgoing,
            Kind::SilenceBoth,
        ];
        Self {
            kind: pick(random, &kinds),
            victim: pick(random, &[Victim::Leader, Victim::Follower, Victim::LockHolder]),
            time: Duration::from_millis(random.below(BEYOND_SESSION_MS)),
        }
    }

    /// Causes the fault, lets it last, and repairs it.
    pub(super) async fn inject(self, run: &Run) {
        let Run { tellers, clients, .. } = run;
        let victim = match self.victim {
            Victim::Leader => tellers.leader().await,
            Victim::Follower => (tellers.leader().await + 1) % 3,
            Victim::LockHolder => clients.lock_holder(),
        };
        let others = [(victim + 1) % 3, (victim + 2) % 3];
        run.note(format_args!("{self:?} on {}", TELLERS[victim]));
        let end = Instant::now() + self.time;
        match self.kind {
            Kind::Pause => tellers.signal(victim, "STOP"),
            Kind::Kill => tellers.kill(&[victim]).await,
            Kind::KillAll => tellers.kill(&ALL).await,
            Kind::Restart => tellers.shut_down(victim).await,
            Kind::Disconnect => tellers.links.isolate(victim, Link::Cut),
            Kind::DisconnectOne => {
                tellers.links.set(Link::Cut, |from, to| from != others[0] && to != others[0]);
            }
            Kind::SilenceIncoming => tellers.links.set(Link::Silent, |_, to| to == victim),
            Kind::SilenceOutgoing => tellers.links.set(Link::Silent, |from, _| from == victim),
            Kind::SilenceBoth => tellers.links.isolate(victim, Link::Silent),
        }
        if self.kind.removes_one_node() {
            clients.progress(&others, &[Workload::Transactions]).await;
            if self.victim == Victim::LockHolder {
                clients.progress(&others, &[Workload::Lock]).await;
            }
        }
        sleep_until(end).await;
        match self.kind {
            Kind::Pause => tellers.signal(victim, "CONT"),
            Kind::Kill | Kind::Restart => tellers.start_again(&[victim]).await,
            Kind::KillAll => tellers.start_again(&ALL).await,
            Kind::Disconnect
            | Kind::DisconnectOne
            | Kind::SilenceIncoming
            | Kind::SilenceOutgoing
            | Kind::SilenceBoth => tellers.links.heal(),
        }
        run.note("repaired");
    }
}

impl Kind {
    /// Whether the other two nodes are certain to form a working quorum without the victim.
    const fn removes_one_node(self) -> bool {
        matches!(
            self,
            Self::Pause | Self::Kill | Self::Restart | Self::Disconnect | Self::SilenceBoth
        )
    }
}

fn pick<T: Copy>(random: &mut Rng, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).unwrap()]
}
