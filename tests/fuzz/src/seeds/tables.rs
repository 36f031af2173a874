//! Seeds with the messages that two voters send to a third.

use std::collections::VecDeque;
use std::time::Duration;

use starlings_replication::internal::proto::{Input, Machine as _, Output, batch};
use starlings_tables::fuzzing::{Answer, HELLO, Outcome};

use crate::joined;
use crate::targets::handshake::instance;
use crate::targets::story::home;
use crate::targets::tables::{FOLLOWER, LEADER, answers, voter};

/// The header of a step in which 200 ms pass; see `targets::story`.
const LATER: u8 = 0b100;

/// Messages to the voter that founds the Raft group.
pub fn leader() -> Vec<Vec<u8>> {
    stories(LEADER)
}

/// Messages to a voter that is invited to the group.
pub fn follower() -> Vec<Vec<u8>> {
    stories(FOLLOWER)
}

/// In the second script, the last voter receives only hellos for a second, and then needs a snapshot.
fn stories(node: &str) -> Vec<Vec<u8>> {
    vec![story(node, 0), story(node, 5)]
}

/// Runs three voters, and records the messages that `node` receives.
fn story(node: &str, deaf_rounds: u32) -> Vec<u8> {
    let names = [node, "b@h", "c@h"];
    let (mut voters, mut steps) = (names.map(|name| voter(name, node)), Vec::new());
    let (deaf, mut flying) = (node.max("c@h"), VecDeque::new());
    for round in 0..12 {
        let now = Duration::from_millis(200) * round;
        for (name, voter) in names.iter().zip(&mut voters) {
            let mut outbox = Vec::new();
            for peer in names.iter().filter(|peer| round == 0 && *peer != name) {
                voter.handle(now, Input::Up { home: home(peer), version: 1 }, &mut outbox);
            }
            while voter.deadline().is_some_and(|at| at <= now) {
                voter.handle(now, Input::Elapsed, &mut outbox);
            }
            flying.extend(outbox.into_iter().map(|output| (*name, output)));
        }
        while let Some((sender, output)) = flying.pop_front() {
            let Output::Send { to, bytes } = output else { continue };
            let message = batch::read(&bytes).expect("a batch").remove(0);
            let is_heard = |name| name != deaf || round >= deaf_rounds || message.number == HELLO;
            for (name, voter) in names.iter().zip(&mut voters) {
                if to.contains(&instance(name)) && is_heard(*name) {
                    let (from, mut outbox) = (&instance(sender), Vec::new());
                    voter.handle(now, Input::Received { from, message }, &mut outbox);
                    flying.extend(outbox.into_iter().map(|output| (*name, output)));
                    steps.extend(
                        (*name == node)
                            .then(|| [&[u8::from(sender == "c@h")], &bytes[..]].concat()),
                    );
                }
            }
        }
        steps.push(vec![LATER]);
    }
    joined(&steps)
}

/// Checks that each script runs far enough for the node's writes to be committed.
pub(super) fn check() {
    for node in [LEADER, FOLLOWER] {
        for story in stories(node) {
            let answers = answers(node, &story);
            assert!(
                matches!(
                    answers[..],
                    [Answer::Done(Outcome::Committed(_)), Answer::Done(Outcome::Committed(_))]
                ),
                "{node}: {answers:?}"
            );
        }
    }
}
