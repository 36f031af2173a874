//! The state machine of the tables, as one of three voters, while its program writes, locks and reads.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings_replication::internal::proto::batch;
use starlings_tables::fuzzing::{Answer, Change, Event, Setup, Sizes, State, Write};

use super::handshake::instance;
use super::story::{Lives, Story};

/// This name comes first in the list of voters, so the node founds the Raft group.
pub(crate) const LEADER: &str = "a@h";

/// This name comes last in the list of voters.
pub(crate) const FOLLOWER: &str = "d@h";

/// Small sizes, so that a few writes produce a snapshot in several chunks.
const SIZES: Sizes = Sizes { message_bytes: 100, log_bytes: 100, snapshot_after_bytes: 100 };

/// Creates a voter whose list has the script's two peers and a third node. It has two pending writes and a pending read.
pub(crate) fn voter(node: &str, third: &str) -> State {
    let list = ["b@h", "c@h", third].map(|name| instance(name).node).into();
    let (now, seed) = (Duration::ZERO, node.bytes().map(u64::from).sum());
    let mut state =
        State::new(now, Setup { me: instance(node), list, file: None, seed, sizes: SIZES });
    for (table, is_owned) in [("rows", false), ("locks", true)] {
        let write = Write { table, key: node.as_bytes(), value: Some(b"value"), form: 0, is_owned };
        let change = batch::encode(&Change { at: 0, reads: Vec::new(), writes: vec![write] });
        state.write(now, change.into(), is_owned).expect("there is room");
    }
    state.read(now);
    state
}

/// Messages to the voter that founds the group.
pub fn leader(bytes: &[u8]) {
    answers(LEADER, bytes);
}

/// Messages to a voter that is invited.
pub fn follower(bytes: &[u8]) {
    answers(FOLLOWER, bytes);
}

/// Runs a script against a node, and returns the final answers to its writes.
pub(crate) fn answers(node: &str, bytes: &[u8]) -> Vec<Answer> {
    let (mut answered, mut answers) = (BTreeSet::new(), Vec::new());
    for event in Story::tell(bytes, voter(node, node), Lives::Each).events {
        if let Event::Answer(number, answer) = event {
            assert!(!answered.contains(&number), "nothing follows the outcome of a write");
            if answer != Answer::Unknown {
                answered.insert(number);
                answers.push(answer);
            }
        }
    }
    answers
}
