//! Probes: direct pings, indirect pings through other members, and pings on behalf of other members.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::{NodeId, NodeInstance};

use super::State;
use super::events::Output;
use super::facts::Accusation;
use super::wire::{Address, Fact, Message};

/// The number of members that are asked to ping a member that does not answer, as in SWIM. With 10 % loss in each
/// direction, about one live member in 500 answers none of the four pings.
pub const INDIRECT_PROBES: usize = 3;

/// The maximum number of concurrent pings on behalf of other members. Further requests are dropped. Even if all probes
/// fail, a node gets only three requests per period on average.
pub const RELAYS_MAX: usize = 256;

/// The probe of this period.
#[derive(Debug)]
pub(super) struct Probe {
    number: u32,
    target: NodeInstance,
    /// When other members are asked to ping; `None` once they are.
    indirect_at: Option<Duration>,
    /// The members that were asked.
    asked: OrdSet<NodeId>,
    /// The members that were asked but have not acknowledged the request.
    silent: OrdSet<NodeId>,
    /// Whether the target has sent anything, even if it was not the answer.
    is_heard: bool,
}

impl Probe {
    pub(super) const fn target(&self) -> &NodeInstance {
        &self.target
    }

    pub(super) const fn indirect_at(&self) -> Option<Duration> {
        self.indirect_at
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        self.indirect_at = self.indirect_at.map(|at| at + by);
    }
}

/// A ping on behalf of another member.
#[derive(Debug)]
pub(super) struct Relay {
    requester: Fact,
    /// The number of the requester's `PingRequest`.
    number: u32,
    target: NodeId,
    /// `None` once the nack is sent.
    nack_at: Option<Duration>,
    forget_at: Duration,
}

impl Relay {
    pub(super) fn deadline(&self) -> Duration {
        self.nack_at.unwrap_or(self.forget_at)
    }
}

impl State {
    /// Ends the probe of the last period, and starts that of the next one.
    pub(super) fn start_period(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        if now < self.period_at {
            return;
        }
        if let Some(probe) = self.probe.take() {
            self.fail_probe(now, probe, outbox);
        }
        if let Some(target) = self.members.next(&mut self.random) {
            let number = self.new_ping_number();
            let indirect_at = Some(now + self.health.scale(self.config.probe_timeout));
            let member = target.member.clone();
            let asked = OrdSet::new();
            let silent = OrdSet::new();
            let is_heard = false;
            self.probe =
                Some(Probe { number, target: member, indirect_at, asked, silent, is_heard });
            self.metrics.probes += 1;
            let to = target.member.node.clone();
            self.send(&target, &Message::Ping { number, to }, outbox);
        }
        self.period_at = now + self.health.scale(self.config.probe_interval);
    }

    /// Asks other members to ping, once the direct ping has timed out.
    pub(super) fn probe_indirectly(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        let Some(probe) = &mut self.probe else { return };
        if probe.indirect_at.is_none_or(|at| at > now) {
            return;
        }
        probe.indirect_at = None;
        let node = probe.target.node.clone();
        let relays = self.members.pick(INDIRECT_PROBES, Some(&node), &mut self.random);
        probe.asked = relays.iter().map(|relay| relay.member.node.clone()).collect();
        probe.silent = probe.asked.clone();
        let number = probe.number;
        let Some(known) = self.members.get(&node) else { return };
        let request = Message::PingRequest { number, target: node, address: known.address.clone() };
        for relay in relays {
            self.send(&relay, &request, outbox);
        }
    }

    /// Handles a probe in which no member reached the target.
    fn fail_probe(&mut self, now: Duration, probe: Probe, outbox: &mut Vec<Output>) {
        self.metrics.probes_failed += 1;
        // If the helpers did not even acknowledge the request, the fault may lie with this node.
        self.health.worsen(if probe.asked.is_empty() { 1 } else { probe.silent.len() });
        if !probe.is_heard {
            self.members.mark_silent(&probe.target.node);
        }
        let known = self.members.get(&probe.target.node);
        let Some(known) = known.filter(|known| known.is_up()) else { return };
        if known.incarnation == probe.target.incarnation {
            let refutation = known.refutation;
            let me = self.me.member.node.clone();
            self.accuse(now, Accusation { member: &probe.target, refutation, accuser: me }, outbox);
        }
    }

    /// Notes that a node has sent something, whatever it was.
    pub(super) fn note_heard(&mut self, node: &NodeId) {
        self.members.mark_heard(node);
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.target.node == *node) {
            probe.is_heard = true;
        }
    }

    /// Handles a member that the driver has heard from other than by datagram. If the direct ping has timed out, the
    /// probe ends without an accusation. The member still counts as silent, because its accusations of others may not
    /// arrive either.
    pub(super) fn on_heard(&mut self, now: Duration, member: &NodeInstance) {
        let is_late = |probe: &Probe| probe.indirect_at.is_none_or(|at| at <= now);
        let passed = self.probe.take_if(|probe| probe.target == *member && is_late(probe));
        if passed.is_some_and(|probe| !probe.is_heard) {
            self.members.mark_silent(&member.node);
        }
    }

    pub(super) fn on_ack(&mut self, from: &Fact, number: u32, outbox: &mut Vec<Output>) {
        let node = &from.member.node;
        if self.probe.as_ref().is_some_and(|it| it.number == number && it.target.node == *node) {
            return self.pass_probe();
        }
        if self.relays.get(&number).is_some_and(|relay| relay.target == *node)
            && let Some(relay) = self.relays.remove(&number)
        {
            self.send(&relay.requester, &Message::Relayed { number: relay.number }, outbox);
        }
    }

    pub(super) fn on_relayed(&mut self, from: &Fact, number: u32) {
        let is_ours = |it: &Probe| it.number == number && it.asked.contains(&from.member.node);
        if self.probe.as_ref().is_some_and(is_ours) {
            self.pass_probe();
        }
    }

    pub(super) fn on_nack(&mut self, from: &Fact, number: u32) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.number == number) {
            probe.silent.remove(&from.member.node);
        }
    }

    /// Pings a member on behalf of another member.
    pub(super) fn on_ping_request(
        &mut self,
        now: Duration,
        requester: Fact,
        number: u32,
        target: NodeId,
        address: Address,
        outbox: &mut Vec<Output>,
    ) {
        if self.relays.len() >= RELAYS_MAX {
            self.metrics.dropped += 1;
            return;
        }
        let own = self.new_ping_number();
        // Send the nack in time for the requester, which waits as long for indirect pings as for its direct ping.
        let nack_at = Some(now + self.config.probe_timeout * 4 / 5);
        let forget_at = now + self.config.probe_interval * super::HEALTH_MULTIPLE_MAX;
        let ping = Message::Ping { number: own, to: target.clone() };
        // Only the address, the form of the datagram, and the accusation against the target matter here.
        let known = self.members.get(&target);
        let incarnation =
            known.map_or(starlings_runtime::Incarnation(0), |known| known.incarnation);
        let refutation = known.map_or(self.me.refutation, |known| known.refutation);
        let member = NodeInstance { node: target.clone(), incarnation };
        self.relays.insert(own, Relay { requester, number, target, nack_at, forget_at });
        self.send(&Fact { member, refutation, address }, &ping, outbox);
    }

    /// Sends a nack to each requester whose target has not answered in time.
    pub(super) fn send_nacks(&mut self, now: Duration, outbox: &mut Vec<Output>) {
        let mut nacks = Vec::new();
        self.relays.retain(|_, relay| {
            if relay.nack_at.is_some_and(|at| at <= now) {
                relay.nack_at = None;
                nacks.push((relay.requester.clone(), relay.number));
            }
            relay.forget_at > now
        });
        for (requester, number) in nacks {
            self.send(&requester, &Message::Nack { number }, outbox);
        }
    }

    fn pass_probe(&mut self) {
        self.probe = None;
        self.health.improve();
    }

    pub(super) fn new_ping_number(&mut self) -> u32 {
        u32::try_from(self.random.number() >> 32).unwrap_or(0)
    }
}
