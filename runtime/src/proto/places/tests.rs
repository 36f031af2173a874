//! Step-by-step tests of the offers and of the queue.

use std::time::Duration;

use super::offers::{OFFER_TIME, OFFERS_MAX};
use super::*;

const START: Duration = Duration::ZERO;

fn node(name: &str) -> NodeId {
    format!("{name}@h").parse().unwrap()
}

fn to(name: &str, notice: PlaceNotice) -> Addressed {
    Addressed { to: node(name), notice }
}

fn step(offers: &mut Offers, now: Duration, input: OffersInput) -> Vec<Addressed> {
    let mut outbox = Vec::new();
    offers.handle(now, input, &mut outbox);
    outbox
}

fn take(offers: &mut Offers, claimant: Claimant<'_>) -> bool {
    offers.try_take(START, claimant, &mut Vec::new())
}

/// Returns one place that is taken, and for which `a` and `b` wait.
fn contested() -> Offers {
    let mut offers = Offers::new(1);
    assert!(take(&mut offers, Claimant::PlainSpawn));
    for name in ["a", "b"] {
        assert_eq!(step(&mut offers, START, OffersInput::Wanted(node(name))), []);
    }
    offers
}

#[test]
fn a_free_place_is_kept_for_each_waiting_node_in_turn() {
    let mut offers = contested();
    for (next, other) in [("a", "b"), ("b", "a"), ("a", "b")] {
        assert_eq!(step(&mut offers, START, OffersInput::Freed), [to(next, PlaceNotice::Offered)]);
        assert!(!take(&mut offers, Claimant::PlainSpawn));
        assert!(!take(&mut offers, Claimant::Supervisor(&node(other))));
        assert!(take(&mut offers, Claimant::Supervisor(&node(next))));
    }
}

#[test]
fn an_offer_that_is_declined_or_lost_or_unanswered_goes_to_the_next_node() {
    let offered = || to("b", PlaceNotice::Offered);
    for (input, expected) in [
        (OffersInput::Declined(node("a")), vec![offered()]),
        (OffersInput::Lost(node("a")), vec![offered()]),
        (OffersInput::Elapsed, vec![to("a", PlaceNotice::Expired), offered()]),
    ] {
        let mut offers = contested();
        step(&mut offers, START, OffersInput::Freed);
        assert_eq!(offers.deadline(), Some(OFFER_TIME));
        assert_eq!(step(&mut offers, OFFER_TIME, input), expected);
    }
}

#[test]
fn a_node_has_a_limited_number_of_unanswered_offers() {
    let mut offers = Offers::new(1_000_000);
    assert_eq!(step(&mut offers, START, OffersInput::Wanted(node("a"))).len(), OFFERS_MAX);
}

#[test]
fn an_offer_wakes_the_oldest_child_that_can_use_it() {
    let mut queue = Queue::default();
    let mut step = |input| {
        let mut outbox = Vec::new();
        queue.handle(input, &mut outbox);
        outbox
    };
    let enter = |number, names: &[&str]| {
        let hosts = names.iter().map(|name| node(name)).collect();
        QueueInput::Entered { ticket: Ticket(number), hosts, waker: number }
    };
    let send = |name, notice| QueueOutput::Send(to(name, notice));
    let wake = |waker, name| QueueOutput::Wake { waker, offered_by: Some(node(name)) };

    assert_eq!(step(enter(3, &["a"])), [send("a", PlaceNotice::Wanted)]);
    assert_eq!(step(enter(1, &["b"])), [send("b", PlaceNotice::Wanted)]);
    assert_eq!(step(enter(2, &["a", "b"])), []);
    assert_eq!(step(QueueInput::Expired(node("a"))), [send("a", PlaceNotice::Wanted)]);

    let offered = || QueueInput::Offered(node("a"));
    assert_eq!(step(offered()), [wake(2, "a")]);
    assert_eq!(step(offered()), [wake(3, "a"), send("a", PlaceNotice::Unwanted)]);
    assert_eq!(step(offered()), [send("a", PlaceNotice::Declined)]);
    assert_eq!(step(QueueInput::Left(Ticket(1))), [send("b", PlaceNotice::Unwanted)]);
}
