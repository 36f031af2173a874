//! The course of one case: a calm round, rounds under pressure and during the event, and a calm round again.

use std::time::Duration;

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, ms, secs};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::addresses::{Address, Deployment, Route, add_standby, through};
use crate::events::{BEYOND_EXPIRY, Event};
use crate::keys;
use crate::ledger::{Outcome, Phase};
use crate::pressure::Pressure;
use crate::random::Random;
use crate::senders::{Kind, Senders};
use crate::verdict::{Reported, Verdict};
use crate::worker::{Shared, WorkerMethods as _};

/// The time after which a step counts as blocked for good. Several casts in a row can expire within it.
const BLOCKED_AFTER: Duration = secs(300);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Case {
    pub(crate) address: Address,
    pub(crate) event: Event,
    pub(crate) pressure: Pressure,
    pub(crate) clock: Clock,
    pub(crate) seed: u64,
}

/// The time in which a case runs.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Clock {
    /// That of a world.
    Virtual,
    /// That of the machine.
    Real,
}

/// The connected nodes of a case.
#[derive(Debug)]
pub struct Nodes(pub Vec<Node>);

/// A case in progress.
pub(crate) struct Run<'a> {
    pub(crate) case: Case,
    pub(crate) nodes: &'a Nodes,
    pub(crate) shared: &'a Shared,
    pub(crate) random: Random,
    pub(crate) deployment: Deployment,
    /// The worker's first instance, as its own node knows it.
    pub(crate) first: AnyPid,
    pub(crate) senders: Senders,
    pub(crate) floods: Vec<JoinHandle<()>>,
}

/// The error says what has never happened.
pub type Step<T = ()> = Result<T, String>;

impl Case {
    /// Runs the case, and returns the complaints about it.
    pub(crate) async fn run(self, nodes: &Nodes, shared: &Shared) -> Result<(), String> {
        let letters: Vec<_> = nodes.0.iter().map(Node::dead_letters).collect();
        let mut random = Random(self.seed << 16 | (self.address as u64) << 8 | self.event as u64);
        let deployment = Deployment::start(self, nodes).await;
        let first = nodes.home().bind(deployment.instance().await.any());
        let senders = Senders::start(self, shared, &deployment.routes, random.fork());
        let floods = Vec::new();
        let mut run = Run { case: self, nodes, shared, random, deployment, first, senders, floods };
        let mut complaints = Vec::from_iter(run.perform().await.err());

        let reported = Reported::read(nodes, letters);
        let ledger = &shared.ledger.lock();
        let routes = &run.deployment.routes;
        complaints.extend(Verdict { case: self, ledger, reported, routes }.complaints());
        if complaints.is_empty() {
            return Ok(());
        }
        Err(format!("{self:?}\n  {}", complaints.join("\n  ")))
    }

    /// Whether no instance follows the first.
    pub(crate) fn is_final(self) -> bool {
        self.event.ends_supervision() || (self.address.is_fixed() && self.event == Event::Crash)
    }

    /// The timeout of an ordinary call. It outlasts every event after which the worker returns.
    pub(crate) fn patience(self) -> Duration {
        if self.event.ends_supervision() { secs(3) } else { DEADLINE }
    }
}

impl Clock {
    /// How long the worker may take to start or to stop.
    pub fn step_limit(self) -> Duration {
        if self == Self::Virtual { secs(5) } else { DEADLINE }
    }

    /// How late a timer may fire.
    pub fn tolerance(self) -> Duration {
        if self == Self::Virtual { ms(2) } else { DEADLINE }
    }
}

impl Nodes {
    /// The node of the worker's first instance.
    pub fn home(&self) -> &Node {
        &self.0[0]
    }

    /// The second node.
    pub fn other(&self) -> &Node {
        &self.0[1]
    }

    pub(crate) fn peers(&self) -> &[Node] {
        &self.0[1..]
    }
}

impl Run<'_> {
    async fn perform(&mut self) -> Step {
        self.senders.begin_round();
        self.settle().await?;
        self.consider_standby().await?;

        self.shared.ledger.lock().phase = Phase::Disturbed;
        self.shared.is_held.send_replace(true);
        self.apply_pressure().await?;
        self.senders.begin_round();
        wait_until("the held worker disappoints callers", || self.has_failed_callers()).await?;
        self.perform_event().await?;
        self.settle().await?;

        self.shared.ledger.lock().phase = Phase::After;
        self.senders.begin_round();
        self.settle().await?;
        if self.case.event.ends_supervision() {
            sleep(BEYOND_EXPIRY).await;
        }
        Ok(())
    }

    /// Adds a standby for a move, and in some simulations of other events.
    async fn consider_standby(&mut self) -> Step {
        let Case { address, event, clock, .. } = self.case;
        // On a slow machine, a standby could start beside a restart, and two instances promise no order.
        let is_possible =
            address.passes_mailbox_on() && !self.case.is_final() && clock == Clock::Virtual;
        let is_wanted = event == Event::Move || (is_possible && self.random.below(2) == 0);
        if !is_wanted || address == Address::Group {
            return Ok(());
        }

        add_standby(self.case, self.nodes.other()).await;
        let home = self.nodes.home();
        let is_known = async || {
            if address == Address::Key {
                keys::count_hosts(home).await == 2
            } else {
                home.names().standbys().iter().any(|standbys| !standbys.next.is_empty())
            }
        };
        until(DEADLINE, is_known).await.map_err(|error| error.to_string())
    }

    /// Whether both kinds of impatient caller have given up or were refused.
    fn has_failed_callers(&self) -> bool {
        let ledger = self.shared.ledger.lock();
        [Kind::HastyCall, Kind::AbandonedCall].into_iter().all(|kind| {
            ledger.entries.iter().rev().any(|entry| {
                let has_failed = matches!(entry.outcome, Outcome::Failed(_) | Outcome::Abandoned);
                entry.kind == kind && entry.sent_in == Phase::Disturbed && has_failed
            })
        })
    }

    /// Waits until the senders have finished, and their messages have arrived.
    async fn settle(&self) -> Step {
        within("the senders finish", self.senders.finish_rounds()).await?;
        let is_gone = self.case.is_final() && self.shared.ledger.lock().phase >= Phase::Exited;
        for route in &self.deployment.routes {
            within("the worker answers", self.flush(route, is_gone)).await?;
            within("the interface answers", self.flush(&route.received(), is_gone)).await?;
        }
        Ok(())
    }

    /// Sends a call behind all earlier messages of a node.
    async fn flush(&self, route: &Route, is_gone: bool) {
        let patience = self.case.patience();
        loop {
            let error = through!(&route.to, |worker| {
                worker.ping().timeout(patience).await.err().map(|error| error.kind())
            });
            if error.is_none() || (is_gone && error != Some("Overloaded")) {
                return;
            }
            sleep(ms(50)).await;
        }
    }
}

/// Waits for a future, or fails with `what` if it is blocked for good.
pub async fn within<T>(what: &str, step: impl Future<Output = T>) -> Step<T> {
    timeout(BLOCKED_AFTER, step).await.map_err(|_| format!("waited in vain until {what}"))
}

pub(crate) async fn wait_until(what: &str, holds: impl Fn() -> bool) -> Step {
    until(DEADLINE, async || holds()).await.map_err(|_| format!("waited in vain until {what}"))
}
