//! Two machines on a network that loses, repeats and delays batches, also beyond the end of a session.

use std::collections::VecDeque;

use bytes::Bytes;
use starlings_replication::internal::proto::batch::{self, Batch, Need};
use starlings_replication::internal::proto::feed::{CHANGES, Span};
use starlings_runtime::Incarnation;
use starlings_runtime::internal::services::splitmix64;

use super::*;

fn home(node: &str) -> AnyPid {
    AnyPid::unbound(NodeInstance { node: node.parse().unwrap(), incarnation: Incarnation(1) }, 0)
}

fn topic() -> Name {
    Name::new("t").unwrap()
}

const PUBLISHER: usize = 0;
const SUBSCRIBER: usize = 1;

struct Pair {
    seed: u64,
    random: u64,
    now: Duration,
    homes: [AnyPid; 2],
    states: [State; 2],
    /// The batches on their way to each end.
    batches: [VecDeque<Bytes>; 2],
    published: u64,
    /// The position of the subscription.
    position: Option<u64>,
    /// Once the subscription is known: the event that must come next, unless a gap comes first.
    expected: Option<u64>,
    has_gap: bool,
    last_received: Option<u64>,
}

impl Pair {
    fn new(seed: u64) -> Self {
        let homes = [home("p@h"), home("s@h")];
        let states = homes.clone().map(State::new);
        let (now, batches, position, expected, last_received) = Default::default();
        let mut pair = Self {
            seed,
            random: seed,
            now,
            homes,
            states,
            batches,
            published: 0,
            position,
            expected,
            has_gap: false,
            last_received,
        };
        pair.up(PUBLISHER);
        pair.up(SUBSCRIBER);
        pair
    }

    fn draw(&mut self, below: u64) -> u64 {
        splitmix64(&mut self.random) % below
    }

    fn handle(&mut self, end: usize, input: Input<'_>) {
        let mut outbox = Vec::new();
        self.states[end].handle(self.now, input, &mut outbox);
        for output in outbox {
            match output {
                Output::Send { bytes, .. } => self.batches[1 - end].push_back(bytes),
                Output::Event(event) if end == SUBSCRIBER => self.check(event),
                Output::Event(_) => {}
                Output::Refuse { why, .. } => panic!("seed {}: {why}", self.seed),
            }
        }
        let is_known = self.position.is_some_and(|it| self.states[SUBSCRIBER].is_known(it));
        if is_known && self.expected.is_none() {
            (self.expected, self.has_gap) = (Some(self.published), false);
        }
    }

    fn check(&mut self, event: Event) {
        let Event::Received { event, .. } = event else {
            self.has_gap = true;
            return;
        };
        let (number, seed) = (event.form, self.seed);
        assert!(self.last_received < Some(number), "seed {seed}: {number} is repeated or late");
        self.last_received = Some(number);
        if let Some(expected) = self.expected.filter(|expected| number >= *expected) {
            assert!(number == expected || self.has_gap, "seed {seed}: {expected} is missing");
            (self.expected, self.has_gap) = (Some(number + 1), false);
        }
    }

    fn up(&mut self, end: usize) {
        self.handle(end, Input::Up { home: self.homes[1 - end].clone(), version: 1 });
    }

    fn receive(&mut self, end: usize, bytes: &[u8]) {
        let from = self.homes[1 - end].instance().clone();
        for message in batch::read(bytes).unwrap() {
            self.handle(end, Input::Received { from: &from, message });
        }
    }

    fn publish(&mut self) {
        // The form carries the number of the event.
        let event = Encoded { form: self.published, bytes: Bytes::new() };
        self.states[PUBLISHER].publish(&Source { topic: topic(), type_name: "T" }, &event);
        self.published += 1;
    }

    fn toggle_subscription(&mut self) {
        self.expected = None;
        match self.position.take() {
            Some(_) => self.states[SUBSCRIBER].unsubscribe(&topic()),
            None => self.position = self.states[SUBSCRIBER].subscribe(&topic()).ok(),
        }
    }

    fn step(&mut self) {
        let end = usize::from(self.draw(2) == 0);
        let peer = self.homes[1 - end].instance().clone();
        match self.draw(200) {
            0..40 => self.publish(),
            40..110 => {
                self.batches[end].pop_front().into_iter().for_each(|it| self.receive(end, &it));
            }
            110..115 => {
                self.batches[end]
                    .front()
                    .cloned()
                    .into_iter()
                    .for_each(|it| self.receive(end, &it));
            }
            115..121 => drop(self.batches[end].pop_front()),
            121..124 => self.handle(end, Input::Refused(&peer)),
            124..127 => self.toggle_subscription(),
            140..143 if self.position.is_some() && self.expected.is_none() => {
                self.states[SUBSCRIBER].stop_waiting(&topic());
                (self.expected, self.has_gap) = (Some(self.published), false);
            }
            127 => self.handle(end, Input::Down(&peer)),
            128 => self.up(end),
            129..140 if self.states[end].peers.is_empty() => self.up(end),
            _ => {
                let elapsed = Duration::from_millis(self.draw(300));
                self.now += elapsed;
                self.handle(end, Input::Elapsed);
            }
        }
    }

    /// Runs without faults until neither machine has anything to do.
    fn settle(&mut self) {
        for _ in 0..1000 {
            for end in [PUBLISHER, SUBSCRIBER] {
                if self.states[end].peers.is_empty() {
                    self.up(end);
                }
                while let Some(bytes) = self.batches[end].pop_front() {
                    self.receive(end, &bytes);
                }
                self.handle(end, Input::Elapsed);
            }
            if self.batches.iter().all(VecDeque::is_empty) {
                let Some(due) = self.states.iter().filter_map(State::deadline).min() else {
                    return;
                };
                self.now = self.now.max(due);
            }
        }
        panic!("seed {}: the machines never come to rest", self.seed);
    }
}

// promise: topic.order: There is no order between publishers, between topics, or between events and casts.
// promise: topic.gap
#[test]
fn no_event_is_repeated_reordered_or_lost_without_a_gap() {
    for seed in 0..1000 {
        let mut pair = Pair::new(seed);
        (0..400).for_each(|_| pair.step());
        if pair.position.is_none() {
            pair.toggle_subscription();
        }
        pair.settle();
        assert!(pair.expected == Some(pair.published) || pair.has_gap, "seed {seed}: silent loss");
        pair.publish();
        pair.settle();
        assert_eq!(pair.last_received, Some(pair.published - 1), "seed {seed}");
    }
}

/// Sequence: events for an earlier subscription are delayed, one is skipped, and the next subscription stops waiting.
#[test]
fn an_acknowledgement_does_not_overtake_the_events_of_an_earlier_subscription() {
    // The larger number exceeds the window, so that some events are still in the backlog.
    for count in [1, 5000] {
        let mut pair = Pair::new(0);
        pair.toggle_subscription();
        pair.settle();
        (0..count).for_each(|_| pair.publish());
        pair.handle(PUBLISHER, Input::Elapsed);
        pair.batches[SUBSCRIBER].clear();
        let toggle = |pair: &mut Pair| {
            pair.toggle_subscription();
            pair.handle(SUBSCRIBER, Input::Elapsed);
            while let Some(bytes) = pair.batches[PUBLISHER].pop_front() {
                pair.receive(PUBLISHER, &bytes);
            }
        };
        toggle(&mut pair);
        pair.publish();
        toggle(&mut pair);
        pair.states[SUBSCRIBER].stop_waiting(&topic());
        (pair.expected, pair.has_gap) = (Some(pair.published), false);
        pair.settle();
        assert_eq!((pair.last_received, pair.has_gap), (None, true));
        pair.publish();
        pair.settle();
        assert_eq!(pair.last_received, Some(count + 1));
    }
}

#[test]
fn a_node_without_subscribers_is_sent_no_events() {
    let mut pair = Pair::new(0);
    pair.settle();
    pair.publish();
    assert_eq!(pair.states[PUBLISHER].deadline(), None);
}

#[test]
fn malformed_messages_are_refused_and_impossible_numbers_are_ignored() {
    let mut pair = Pair::new(0);
    pair.toggle_subscription();
    pair.settle();
    let from = pair.homes[SUBSCRIBER].instance().clone();
    for number in [ITEMS, ACK, 99] {
        let mut outbox = Vec::new();
        let message = Message { number, is_required: true, body: b"\xff" };
        pair.states[PUBLISHER].handle(
            pair.now,
            Input::Received { from: &from, message },
            &mut outbox,
        );
        assert!(matches!(outbox[..], [Output::Refuse { .. }]));
    }
    pair.publish();
    let epochs = Epochs { sender: 1, receiver: 1 };
    for received in [0, u64::MAX] {
        pair.receive(PUBLISHER, &Batch::of(ACK, Need::Required, &Ack { epochs, received }));
    }
    let items = Items { epochs, after: u64::MAX, items: vec![Item::DroppedUncounted] };
    pair.receive(SUBSCRIBER, &Batch::of(ITEMS, Need::Required, &items));
    pair.settle();
    assert_eq!((pair.last_received, pair.has_gap), (Some(0), false));
}

#[test]
fn a_subscription_is_not_known_while_a_link_is_opening() {
    let mut pair = Pair::new(0);
    pair.toggle_subscription();
    assert!(!pair.states[SUBSCRIBER].is_known(pair.position.unwrap()));
}

/// A batch of the subscriber's facts that has none.
fn no_facts(span: Span) -> Bytes {
    let (mut body, mut batch) = (Vec::new(), Batch::default());
    batch::put_bytes(&mut body, &batch::encode(&span));
    batch.push(CHANGES, Need::Required, &body);
    batch.into_bytes()
}

/// Sequence: the empty list of subscriptions from an earlier session arrives late, and the current list is delayed.
#[test]
fn facts_from_an_earlier_session_do_not_hide_a_subscription() {
    let mut pair = Pair::new(0);
    pair.toggle_subscription();
    pair.receive(PUBLISHER, &no_facts(Span { from: 0, to: 0, last: 0, floor: 0 }));
    for end in [PUBLISHER, SUBSCRIBER].repeat(3) {
        while let Some(bytes) = pair.batches[end].pop_front() {
            if batch::read(&bytes).unwrap()[0].number == ACK {
                pair.receive(end, &bytes);
            }
        }
        pair.handle(end, Input::Elapsed);
    }
    assert!(pair.states[PUBLISHER].peers.values().all(|peer| peer.link.is_open()));
    pair.publish();
    pair.settle();
    assert_eq!(pair.last_received, Some(0));
}

/// Sequence: the subscriber has forgotten removals that the publisher lacks, so the publisher's copy starts from nothing.
#[test]
fn a_copy_that_starts_over_loses_no_event_silently() {
    let mut pair = Pair::new(0);
    pair.toggle_subscription();
    pair.settle();
    pair.receive(PUBLISHER, &no_facts(Span { from: 0, to: 5, last: 9, floor: 7 }));
    pair.publish();
    pair.settle();
    assert_eq!(pair.last_received, Some(0));
}
