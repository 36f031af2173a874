//! Gossip datagrams, passed to the state machine of one member.

use std::collections::BTreeMap;
use std::time::Duration;

use starlings_runtime::{NodeId, NodeInstance};
use starlings_transport::GossipTimings;
use starlings_transport::internal::fuzzing::{datagram, datagram_parts, sealed};
use starlings_transport::internal::tests::membership::{
    Address, DATAGRAM_BYTES_MAX, Input, Message, Output, State, TAG_BYTES,
};

use super::handshake::{cookie, instance};
use crate::parts;

/// Parses an address.
pub(crate) fn address(text: &str) -> Address {
    Address::new(text).expect("an address")
}

/// The parts of the input are datagram bodies, with time passing between them. An empty part makes the member leave.
pub fn run(bytes: &[u8]) {
    let mut member = Member::new();
    for part in parts(bytes) {
        member.now += Duration::from_millis(40 * part.len() as u64);
        member.catch_up();
        let input = match part {
            [] => Input::Leave,
            body => Input::Received(sealed(&cookie(), member.with_its_number(body))),
        };
        member.handle(input);
    }
    // Run long enough for every pending suspicion, relay and table transfer to finish.
    for _ in 0..20 {
        member.now += Duration::from_secs(10);
        member.catch_up();
    }
}

/// One member, and the state that its outputs have reported.
struct Member {
    state: State,
    now: Duration,
    up: BTreeMap<NodeId, NodeInstance>,
    /// The number of the member's last probe.
    number: u32,
}

impl Member {
    fn new() -> Self {
        let me = instance("a@h");
        let (now, config) = (Duration::ZERO, GossipTimings::default());
        let state = State::new(now, me, address("a@h"), &cookie(), config, 1);
        let mut member = Self { state, now, up: BTreeMap::new(), number: 0 };
        member.handle(Input::Join(vec![address("b@h")]));
        member
    }

    /// Wakes the member until its deadline is in the future.
    fn catch_up(&mut self) {
        for _ in 0..100 {
            if self.state.deadline().is_none_or(|due| due > self.now) {
                return;
            }
            self.handle(Input::Elapsed);
        }
        panic!("always due, at {:?}: {:?}", self.now, self.state);
    }

    /// Rewrites an answer to probe 0 into an answer to the member's last probe.
    fn with_its_number(&self, bytes: &[u8]) -> Vec<u8> {
        let Some((from, mut message, updates)) = datagram_parts(bytes) else {
            return bytes.to_vec();
        };
        let again = datagram(&from, &message, &updates);
        let same = datagram_parts(&again);
        assert!(same.as_ref() == Some(&(from.clone(), message.clone(), updates.clone())));
        match &mut message {
            Message::Ack { number: number @ 0 }
            | Message::Relayed { number: number @ 0 }
            | Message::Nack { number: number @ 0 } => *number = self.number,
            _ => return bytes.to_vec(),
        }
        datagram(&from, &message, &updates)
    }

    fn handle(&mut self, input: Input) {
        let mut outbox = Vec::new();
        self.state.handle(self.now, input, &mut outbox);
        for output in outbox {
            match output {
                Output::Send { bytes, .. } => self.check_sent(&bytes),
                Output::Up { member, .. } => {
                    let before = self.up.insert(member.node.clone(), member);
                    assert!(before.is_none(), "{before:?} is up twice");
                }
                Output::Down { member, .. } => {
                    let was = self.up.remove(&member.node);
                    assert_eq!(was.as_ref(), Some(&member), "only a member that is up can go down");
                }
                Output::Suspected { member, .. } => {
                    assert_eq!(self.up.get(&member.node), Some(&member), "a suspect must be up");
                }
                Output::Left | Output::Superseded { .. } => {}
            }
        }
        let members = self.state.members().map(|(member, _)| member);
        assert!(members.eq(self.up.values().cloned()), "the members must match the events");
    }

    fn check_sent(&mut self, datagram: &[u8]) {
        assert!(datagram.len() <= DATAGRAM_BYTES_MAX, "{} bytes", datagram.len());
        let body = &datagram[..datagram.len() - TAG_BYTES];
        let (_, message, _) = datagram_parts(body).expect("a sent datagram decodes");
        if let Message::Ping { number, .. } = message {
            self.number = number;
        }
    }
}
