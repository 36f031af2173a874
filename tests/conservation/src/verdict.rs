//! The rules by which a ledger is judged. Every error and every loss is wrong unless a rule here permits it.

use std::collections::BTreeMap;

use starlings::actors::DeadLetter;
use starlings::prelude::*;
use tokio::sync::broadcast;

use crate::addresses::{Address, Route};
use crate::case::{Case, Nodes};
use crate::events::Event;
use crate::ledger::{Entry, Ledger, Outcome, Phase};
use crate::pressure::{PRODUCED_COUNT, Pressure};
use crate::senders::Kind;

pub(crate) struct Verdict<'a> {
    pub(crate) case: Case,
    pub(crate) ledger: &'a Ledger,
    pub(crate) reported: Reported,
    pub(crate) routes: &'a [Route],
}

/// The losses that all nodes together have reported.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    /// Casts and calls that were in the mailbox of an actor that exited.
    discarded: usize,
    /// Dead letters, and casts that reached an actor's node too late.
    undelivered: usize,
    /// Calls that were skipped because their callers had given up.
    skipped: usize,
    dead_letters: usize,
    last_letter: Option<DeadLetter>,
}

impl Reported {
    pub(crate) fn read(nodes: &Nodes, letters: Vec<broadcast::Receiver<DeadLetter>>) -> Self {
        let mut reported = Self::default();
        for node in &nodes.0 {
            let counts = node.counters().read();
            reported.discarded += counts.discarded as usize;
            reported.undelivered += (counts.undeliverable + counts.refused) as usize;
            reported.skipped += counts.given_up as usize;
        }
        for mut letters in letters {
            while let Ok(letter) = letters.try_recv() {
                reported.dead_letters += 1;
                reported.last_letter = Some(letter);
            }
        }
        reported
    }
}

impl Verdict<'_> {
    pub(crate) fn complaints(&self) -> Vec<String> {
        let mut by_fault: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
        for (id, entry) in self.ledger.entries.iter().enumerate() {
            if let Some(fault) = self.fault_of(id, entry) {
                by_fault.entry(fault).or_default().push(entry);
            }
        }

        let mut complaints = Vec::new();
        for (fault, entries) in by_fault {
            complaints.push(format!("{} {fault}, such as {:?}", entries.len(), entries[0]));
        }
        let checks = [
            self.check_order(),
            self.check_fairness(),
            self.check_reports(),
            self.check_coverage(),
        ];
        complaints.extend(checks.into_iter().filter_map(Result::err));
        complaints
    }

    fn fault_of(&self, id: usize, entry: &Entry) -> Option<&'static str> {
        if entry.handled_by.len() > 1 {
            return Some("were handled twice");
        }
        let has_deadline = entry.kind != Kind::WaitingCast;
        if has_deadline && entry.waited > entry.timeout + self.case.clock.tolerance() {
            return Some("ended after their deadline");
        }

        match &entry.outcome {
            Outcome::Waiting => Some("never ended"),
            Outcome::WrongReply(_) => Some("got a wrong reply"),
            Outcome::Ok if !entry.is_handled() && !self.permits_loss(entry) => Some("were lost"),
            Outcome::Failed(error) if error.is_retry_safe() && entry.is_handled() => {
                Some("were handled despite an error that is safe to retry")
            }
            Outcome::Failed(error) if !self.permits_error(id, entry, error) => {
                Some("failed without a reason")
            }
            Outcome::Ok | Outcome::Failed(_) | Outcome::Abandoned => None,
        }
    }

    fn permits_error(&self, id: usize, entry: &Entry, error: &RefError) -> bool {
        let is_at_deadline = entry.waited >= entry.timeout;
        let is_gone = self.case.is_final() && entry.sent_in != Phase::Before;
        match error.kind() {
            "Overloaded" => self.permits_overload(entry),
            "Timeout" => is_at_deadline && entry.kind.is_impatient(),
            "Unavailable" => is_at_deadline && (entry.kind.is_impatient() || is_gone),
            "NoProc" => is_gone || self.may_be_refused(entry),
            "Down" if entry.is_handled() => self.ledger.crashed_on == Some(id),
            "Down" => self.may_be_discarded(entry),
            "Start" => {
                self.case.address == Address::Key && self.ledger.bad_starts > 0 && !is_calm(entry)
            }
            _ => false,
        }
    }

    /// Whether an instance may have refused a sent call, which cannot be repeated ahead of the casts that have followed it.
    fn may_be_refused(&self, entry: &Entry) -> bool {
        entry.kind == Kind::SentCall
            && !is_calm(entry)
            && self.case.event != Event::Nothing
            && self.case.address != Address::Group
    }

    fn permits_overload(&self, entry: &Entry) -> bool {
        let is_at_deadline = entry.waited >= entry.timeout;
        let pressure = if is_calm(entry) { Pressure::None } else { self.case.pressure };
        let is_full = matches!(pressure, Pressure::FullMailbox | Pressure::RemoteProducer);
        let is_remote = self.ledger.instances.iter().any(|node| *node != entry.node);
        let is_busy = pressure == Pressure::BusyConnection && is_remote;

        match entry.kind {
            Kind::Cast => is_full || is_busy,
            Kind::WaitingCast => false,
            Kind::HastyCast => is_at_deadline,
            Kind::HastyCall if is_busy => is_at_deadline,
            // A full mailbox refuses a call at once, but through a `Ref` the call first waits behind the queued casts.
            Kind::Call | Kind::HastyCall | Kind::AbandonedCall | Kind::Stream => {
                let is_at_once = entry.waited <= self.case.clock.tolerance();
                is_full && (is_at_once || !self.case.address.is_fixed())
            }
            Kind::SentCall => is_full,
        }
    }

    fn permits_loss(&self, entry: &Entry) -> bool {
        entry.kind.is_cast() && (self.may_be_discarded(entry) || self.may_be_undelivered(entry))
    }

    /// Whether the message may have been in a mailbox that a crash has dropped.
    fn may_be_discarded(&self, entry: &Entry) -> bool {
        self.ledger.crashed_on.is_some()
            && !self.case.address.passes_mailbox_on()
            && entry.sent_in == Phase::Disturbed
    }

    /// Whether a cast may have found no instance.
    fn may_be_undelivered(&self, entry: &Entry) -> bool {
        let Case { address, event, .. } = self.case;
        if address == Address::Key && event == Event::LongOutage {
            return !is_calm(entry);
        }
        // A pid on the actor's own node refuses the cast instead.
        let is_local_pid = address.is_fixed() && entry.node == self.ledger.instances[0];
        self.case.is_final() && entry.sent_in != Phase::Before && !is_local_pid
    }

    /// Each sender's messages are handled in order, and no instance skips a cast between two messages that it handles.
    fn check_order(&self) -> Result<(), String> {
        if self.case.address == Address::Group {
            return Ok(());
        }

        let entries = &self.ledger.entries;
        let mut latest = BTreeMap::new();
        for &id in &self.ledger.handled {
            let entry = &entries[id];
            let Some(previous) = latest.insert(entry.sender, id) else { continue };
            if previous > id {
                return Err(format!("{:?} overtook {entry:?}", entries[previous]));
            }

            let is_skipped = |cast: &&Entry| cast.sender == entry.sender && cast.is_lost_cast();
            if entries[previous].handled_by == entry.handled_by
                && let Some(skipped) = entries[previous..id].iter().find(is_skipped)
            {
                return Err(format!("a running instance skipped {skipped:?}"));
            }
        }
        Ok(())
    }

    /// No message waits while a producer gets one turn after another.
    fn check_fairness(&self) -> Result<(), String> {
        for (position, &id) in self.ledger.handled.iter().enumerate() {
            let overtaken = position.saturating_sub(id);
            if overtaken > PRODUCED_COUNT / 2 {
                let entry = &self.ledger.entries[id];
                return Err(format!("{overtaken} later messages were handled before {entry:?}"));
            }
        }
        Ok(())
    }

    /// Each lost cast is reported once, and nothing else is reported as lost.
    fn check_reports(&self) -> Result<(), String> {
        let Reported { discarded, undelivered, skipped, dead_letters, .. } = self.reported;
        let lost = self.count(Entry::is_lost_cast);
        let undeliverable =
            self.count(|entry| entry.is_lost_cast() && self.may_be_undelivered(entry));
        let discardable = self.count(|entry| entry.is_lost_cast() && self.may_be_discarded(entry));

        // `discarded` counts calls too. A caller that has given up does not learn whether its call was among them.
        let down = self.count(|entry| is_unhandled_with(entry, "Down"));
        let unknown = self.count(|entry| has_given_up(entry) && self.may_be_discarded(entry));
        let timed_out = self.count(|entry| is_unhandled_with(entry, "Timeout"));
        let expected_letters = if self.case.address.is_fixed() { 0 } else { undelivered };

        let fault = if discarded + undelivered < lost + down {
            "losses were not reported"
        } else if discarded + undelivered > lost + down + unknown {
            "more losses were reported than happened"
        } else if undelivered > undeliverable || undelivered < lost - discardable {
            "losses were reported with the wrong cause"
        } else if dead_letters != expected_letters {
            "the dead letters differ from their count"
        } else if skipped > self.count(has_given_up) {
            "calls were skipped although their callers waited"
        } else if self.case.event == Event::Nothing && skipped < timed_out {
            "calls failed with `Timeout` although they never reached the mailbox"
        } else {
            return Ok(());
        };
        Err(format!(
            "{fault}: {lost} casts and {down} to {} calls were lost, with {:?}",
            down + unknown,
            self.reported
        ))
    }

    /// Each node has sent each kind of message into the disturbance, and the expected instances have run.
    fn check_coverage(&self) -> Result<(), String> {
        for route in self.routes {
            let node = route.from.name();
            for kind in Kind::ALL {
                let is_example =
                    |entry: &Entry| entry.kind == kind && entry.node == *node && !is_calm(entry);
                if !self.ledger.entries.iter().any(is_example) {
                    return Err(format!("{node} sent no {kind:?} during the event"));
                }
            }
        }

        let is_replaced = self.case.event != Event::Nothing && !self.case.is_final();
        if self.ledger.instances.len() != 1 + usize::from(is_replaced) {
            return Err(format!("instances have run on {:?}", self.ledger.instances));
        }
        Ok(())
    }

    fn count(&self, holds: impl Fn(&Entry) -> bool) -> usize {
        self.ledger.entries.iter().filter(|entry| holds(entry)).count()
    }
}

fn is_calm(entry: &Entry) -> bool {
    matches!(entry.sent_in, Phase::Before | Phase::After)
}

fn is_unhandled_with(entry: &Entry, kind: &str) -> bool {
    !entry.is_handled() && matches!(&entry.outcome, Outcome::Failed(error) if error.kind() == kind)
}

/// Whether the caller has stopped waiting for a call that was never handled.
fn has_given_up(entry: &Entry) -> bool {
    is_unhandled_with(entry, "Timeout")
        || (entry.outcome == Outcome::Abandoned && !entry.is_handled())
}
