//! The oracle, which compares the senders' logs with the receivers' logs.
//!
//! | Invariant | Checked by |
//! |---|---|
//! | within a session, no message is duplicated, reordered or skipped | the logger, by sequence numbers |
//! | the received part of a stream is a prefix of the sent part | this module |
//! | confirmed messages have arrived; a stream without a fault has arrived completely | this module |
//! | no epoch continues in another session; an epoch followed by another in its session lost nothing | this module |
//! | no message reaches a later incarnation than it was sent to | the logger, by its own incarnation |
//! | ups and downs alternate; nothing arrives before the up or after the down | the logger |
//! | each call finishes once, in time, with its own reply or an error; none runs twice | the caller, the logger, and their totals here |
//! | each monitor fires exactly once | the watcher, and its totals here |
//! | monitors fire before their node is reported down | the watcher |
//! | a link known to both actors breaks once on each surviving side; any other at most once | this module |
//! | no message (by pid or name, short or long) follows its sender's exit or down; all precede a normal exit | the paired actors |
//!
//! When one of these bugs is injected into the library, at every seventh opportunity, the tests fail as follows:
//!
//! | Injected bug | Complaint |
//! |---|---|
//! | a `Down` or an exit from another node is dropped | the maker of a pair is not notified of the exit |
//! | a `Down` is delivered twice | the watcher reports it "again" |
//! | a signal overtakes earlier casts | messages arrive after the exit |
//! | a reply also goes to another call | a call gets the wrong reply |
//! | two casts are swapped | the count is wrong |
//! | an envelope other than a cast is delivered twice | the node exits on one of its own assertions |
//! | one reply is dropped; all replies are | a later call is answered; calls are pending without any progress |
//! | the end of a session leaves links and monitors in place | the node is down before its monitors have fired |
//! | a frame of a user lane is duplicated or dropped | a message has the wrong number |
//! | a fragment of a long message is dropped or duplicated | a message has the wrong body |
//!
//! Source: `docs/guarantees.md`: messages, calls, links and monitors, nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::repeat;

use super::{LinkedPair, LoggerLog, NodeLog, PairLog, Received, SendLog, Sent, WatchLog};

/// One direction of traffic: everything that was sent to one incarnation of a node.
#[derive(Debug, Clone, Copy)]
pub struct Sending<'a> {
    /// The send logs of all epochs in which its loggers were the receivers.
    pub send_logs: &'a [SendLog],
    /// The receiver's log, which is available only while that incarnation runs.
    pub received: &'a NodeLog,
    /// The sender's log, if it could be collected at the end.
    pub sender: Option<&'a NodeLog>,
}

/// Returns the violations that the sender can detect by itself in one epoch. No later event can undo them.
#[must_use]
pub fn sender_violations(send_log: &SendLog) -> Vec<String> {
    let of_streams = send_log.streams.iter().filter_map(|sent| {
        let what = sent.violation.as_ref()?;
        Some(format!("{what}: {sent:?}"))
    });
    let of_asks = send_log.asks.iter().flat_map(|asked| {
        asked
            .violations
            .iter()
            .map(|what| format!("{what}: from {} to {}", asked.sender, asked.logger))
    });
    let untold = send_log.pairs.iter().filter(|linked| !linked.is_told);
    let untold = untold.map(|linked| format!("nobody tells the maker of the end of {linked:?}"));
    of_streams.chain(of_asks).chain(untold).collect()
}

/// Returns the violations that one node has observed so far. No later event can undo them.
#[must_use]
pub fn violations(log: &NodeLog) -> Vec<String> {
    let loggers = (0_u32..).zip(&log.loggers);
    let of_loggers = loggers.flat_map(|(index, logger)| {
        logger.violations.iter().map(move |what: &String| format!("logger {index}: {what}"))
    });
    let of_watcher = log.watcher.violations.iter().map(|what| format!("watcher: {what}"));
    of_loggers.chain(of_watcher).chain(pair_violations(&log.watcher)).collect()
}

/// Returns all violations of the invariants.
#[must_use]
pub fn complaints(sending: Sending<'_>) -> Vec<String> {
    let mut complaints = violations(sending.received);
    complaints.extend(sending.send_logs.iter().flat_map(sender_violations));
    for (index, log) in (0..).zip(&sending.received.loggers) {
        let sent = sent_to(index, sending.send_logs);
        let mut found = Vec::new();
        check_prefixes(&sent, log, &mut found);
        check_sessions(&sent, log, &mut found);
        check_asks(index, sending.send_logs, log, &mut found);
        complaints.extend(found.into_iter().map(|what| format!("logger {index}: {what}")));
    }
    let watcher = &sending.received.watcher;
    if watcher.made != watcher.ended {
        let WatchLog { made, ended, open, .. } = watcher;
        let what = format!("watcher: {made} monitors were made, {ended} have ended, not {open:?}");
        complaints.push(what);
    }
    check_pairs(sending, &mut complaints);
    complaints
}

/// The violations that the paired actors have observed.
fn pair_violations(watcher: &WatchLog) -> impl Iterator<Item = String> {
    let violations =
        watcher.pairs.iter().flat_map(|(pair_id, end)| end.violations.iter().zip(repeat(pair_id)));
    violations.map(|(what, pair_id)| format!("{pair_id:?}: {what}"))
}

/// Returns the total number of messages received.
#[must_use]
pub fn received(log: &NodeLog) -> u64 {
    let sessions = log.loggers.iter().flat_map(|logger| &logger.sessions);
    sessions.flat_map(|session| &session.streams).map(|received| received.count).sum()
}

fn sent_to(logger: u32, send_logs: &[SendLog]) -> BTreeMap<(u32, u32), &Sent> {
    let streams = send_logs.iter().flat_map(|send_log| {
        send_log.streams.iter().map(move |sent| ((sent.sender, send_log.epoch), sent))
    });
    streams.filter(|(_, sent)| sent.logger == logger).collect()
}

fn check_prefixes(
    sent: &BTreeMap<(u32, u32), &Sent>,
    log: &LoggerLog,
    complaints: &mut Vec<String>,
) {
    let mut received: BTreeMap<_, u64> = BTreeMap::new();
    for stream in log.sessions.iter().flat_map(|session| &session.streams) {
        *received.entry((stream.sender, stream.epoch)).or_default() += stream.count;
        if !sent.contains_key(&(stream.sender, stream.epoch)) {
            complaints.push(format!("{stream:?} came, which nobody sent"));
        }
    }
    for (name, sent) in sent {
        let count = received.get(name).copied().unwrap_or_default();
        if count > sent.accepted {
            complaints.push(format!("{count} messages came of {sent:?}"));
        }
        let is_whole = sent.failed.is_none() && sent.violation.is_none();
        if count < sent.confirmed || (is_whole && count < sent.accepted) {
            complaints.push(format!("only {count} messages came of {sent:?}"));
        }
    }
}

fn check_sessions(
    sent: &BTreeMap<(u32, u32), &Sent>,
    log: &LoggerLog,
    complaints: &mut Vec<String>,
) {
    let mut latest = None;
    for session in &log.sessions {
        let epochs = session.streams.iter().map(|stream| stream.epoch);
        let epochs: BTreeSet<_> = epochs.collect();
        if epochs.first().is_some_and(|first| latest >= Some(*first)) {
            complaints.push(format!("epochs {epochs:?} in a session after that of {latest:?}"));
        }
        latest = latest.max(epochs.last().copied());
        // An epoch that is followed by another in the same session must not have lost anything.
        let is_followed = |epoch: u32| epochs.contains(&epoch) && epochs.last() > Some(&epoch);
        for ((_, epoch), sent) in sent {
            if is_followed(*epoch) && sent.failed.is_some() {
                complaints.push(format!("{sent:?} is followed by {epochs:?}"));
            }
        }
    }
}

/// Checks that every call finished once, every reply came from the logger, and the logger handled no extra calls.
fn check_asks(logger: u32, send_logs: &[SendLog], log: &LoggerLog, complaints: &mut Vec<String>) {
    let asks =
        send_logs.iter().flat_map(|send_log| send_log.asks.iter().zip(repeat(send_log.epoch)));
    for (asked, epoch) in asks.filter(|(asked, _)| asked.logger == logger) {
        let is_it =
            |received: &&Received| received.sender == asked.sender && received.epoch == epoch;
        let received = log.asked.iter().find(is_it).map_or(0, |received| received.count);
        let ended = asked.answered + asked.errors.values().sum::<u64>();
        if received < asked.answered || received > asked.asked || ended != asked.asked {
            complaints.push(format!("{received} calls came of {asked:?}"));
        }
    }
}

/// Checks that each broken link produced the right signals on both sides.
fn check_pairs(sending: Sending<'_>, complaints: &mut Vec<String>) {
    for linked in sending.send_logs.iter().flat_map(|send_log| &send_log.pairs) {
        if let Some(sender) = sending.sender {
            let maker = end_of(sender, linked, true);
            let (exits, downs) = maker.map_or((0, 0), |end| (end.exits, end.downs));
            let least = u32::from(!linked.maker_killed);
            if !(least..=1).contains(&exits) || !(least..=1).contains(&downs) {
                complaints.push(format!("{exits} exits and {downs} downs of {linked:?}"));
            }
        }
        let exits = end_of(sending.received, linked, false).map_or(0, |end| end.exits);
        let least = u32::from(linked.is_settled && !linked.other_ends);
        if !(least..=1).contains(&exits) {
            complaints.push(format!("{exits} exits at the other end of {linked:?}"));
        }
    }
}

fn end_of<'a>(log: &'a NodeLog, linked: &LinkedPair, is_maker: bool) -> Option<&'a PairLog> {
    let mut pairs = log.watcher.pairs.iter();
    let found = pairs.find(|(pair_id, end)| *pair_id == linked.pair_id && end.is_maker == is_maker);
    found.map(|(_, end)| end)
}

#[cfg(test)]
mod tests;
