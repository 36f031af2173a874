use bytes::Bytes;
use starlings_runtime::service::splitmix64;

use super::*;
use crate::durable::record::{join, split};
use crate::durable::wire::encode;

fn send(number: u8) -> (Address, Message) {
    let to = Address { actor: "a".into(), namespace: Namespace::Kind("k".into()), key: "r".into() };
    (to, Message { method: "m".into(), arguments: vec![number].into() })
}

/// What an instance that has loaded this ledger has in memory.
fn loaded(stored: &Ledger) -> Ledger {
    postcard::from_bytes(&encode(stored)).unwrap()
}

/// A rule of the drivers that a run breaks on purpose.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Flaw {
    None,
    NoFloor,
    ReleaseBeforeCommit,
    UncommittedStamp,
    AnswerBeforeCommit,
}

/// A record, and its instances, of which the last is the owner. `list` is the state: the messages that were sent, or applied.
#[derive(Default)]
struct Actor {
    stored: (Ledger, Vec<u8>),
    instances: Vec<(Ledger, Vec<u8>)>,
}

impl Actor {
    fn restart(&mut self) {
        self.instances.push((loaded(&self.stored.0), self.stored.1.clone()));
    }

    fn commit(&mut self, instance: usize) -> bool {
        let is_owner = instance + 1 == self.instances.len();
        if is_owner {
            self.stored = self.instances[instance].clone();
        }
        is_owner
    }
}

/// Two senders and a receiver. Replaced instances continue, and each request may arrive at any later time, any number of times.
struct Model {
    flaw: Flaw,
    random: u64,
    senders: [Actor; 2],
    receiver: Actor,
    requests: Vec<Request>,
    discarded: Vec<u8>,
    count: u8,
}

impl Model {
    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(splitmix64(&mut self.random) % limit as u64).unwrap()
    }

    /// Picks the owner, or sometimes an instance that was replaced.
    fn pick(&mut self, len: usize) -> usize {
        if self.below(4) == 0 { self.below(len) } else { len - 1 }
    }

    fn step(&mut self) {
        let sender = self.below(2);
        let instance = self.pick(self.senders[sender].instances.len());
        let (id, clock) = (self.random, 1 + self.below(50) as u64);
        let (ledger, sent) = &mut self.senders[sender].instances[instance];
        match splitmix64(&mut !id) % 16 {
            0..3 => {
                self.count += 1;
                sent.push(self.count);
                ledger
                    .record(0, (vec![send(self.count)], Receipt::Cast), &mut || (id, clock))
                    .unwrap();
            }
            3 => _ = self.senders[sender].commit(instance),
            4 => self.senders[sender].restart(),
            5 => self.receiver.restart(),
            6 if id % 4 == 0 => {
                let Some((id, line)) = ledger.lines.iter().find(|it| !it.1.messages.is_empty())
                else {
                    return;
                };
                self.discarded.push(line.messages[0].arguments[0]);
                ledger.repair(*id, line.first, true);
            }
            6..10 if !self.requests.is_empty() => {
                let late = self.below(self.requests.len());
                self.serve(&self.requests[late].clone(), true);
            }
            _ => self.exchange(sender, instance, true),
        }
    }

    /// One round of the courier.
    fn exchange(&mut self, sender: usize, instance: usize, has_faults: bool) {
        let ids: Vec<_> =
            self.senders[sender].instances[instance].0.lines.keys().copied().collect();
        let Some(&id) = ids.get(self.below(ids.len().max(1))) else { return };
        let actor = &mut self.senders[sender];
        let (_, request) = actor.instances[instance].0.request(id).unwrap();
        // Like a real instance, a replaced one may send what it has stored earlier; those requests are in `requests` already.
        let skips_commit =
            self.flaw == Flaw::ReleaseBeforeCommit && matches!(request, Request::Release { .. });
        if !skips_commit && !actor.commit(instance) {
            return;
        }
        self.requests.push(request.clone());
        if has_faults && self.below(4) == 0 {
            return;
        }
        let response = self.serve(&request, has_faults);
        let ledger = &mut self.senders[sender].instances[instance].0;
        match response {
            Some(Response::Applied { through }) => ledger.on_applied(id, through),
            Some(Response::Stale { floor }) => ledger.raise_stamp(id, floor + 1),
            Some(_) => drop(ledger.lines.remove(&id)),
            None => {}
        }
    }

    fn serve(&mut self, request: &Request, has_faults: bool) -> Option<Response> {
        let len = self.receiver.instances.len();
        let instance = if has_faults { self.pick(len) } else { len - 1 };
        let (ledger, applied) = &mut self.receiver.instances[instance];
        let response = match *request {
            Request::Deliver { line, mut stamp, first, ref messages } => {
                if self.flaw == Flaw::UncommittedStamp {
                    stamp = stamp.max(ledger.floor + 1);
                }
                let mut through = match ledger.admit(line, stamp) {
                    Ok(mark) => mark,
                    Err(refusal) => return Some(refusal),
                };
                for (number, message) in (first..).zip(messages) {
                    if number > through {
                        applied.push(message.arguments[0]);
                        ledger
                            .record(0, (vec![], Receipt::Mark(line, number)), &mut || (0, 0))
                            .unwrap();
                        through = number;
                    }
                }
                Response::Applied { through }
            }
            Request::Release { line, stamp } => {
                ledger.release(line, if self.flaw == Flaw::NoFloor { 0 } else { stamp });
                Response::Done
            }
            Request::Call { .. }
            | Request::Wake { .. }
            | Request::Repair { .. }
            | Request::Watch(_)
            | Request::Read { .. }
            | Request::ReadRepaired { .. }
            | Request::Resume
            | Request::Remind { .. }
            | Request::Find { .. }
            | Request::Discard { .. }
            | Request::Skip { .. }
            | Request::Relay { .. } => unreachable!(),
        };
        (self.receiver.commit(instance) || self.flaw == Flaw::AnswerBeforeCommit)
            .then_some(response)
    }

    /// Each message is applied at most once, and only if it was stored. Unless it was discarded, it is applied in order, and
    /// stays in its outbox until then.
    fn is_sound(&self) -> bool {
        let applied = &self.receiver.stored.1;
        let is_kept = |it: &&u8| !self.discarded.contains(it);
        let is_in_order = |Actor { stored: (ledger, sent), .. }: &Actor| {
            let arrived: Vec<_> =
                applied.iter().filter(|it| sent.contains(it)).filter(is_kept).collect();
            let sent: Vec<_> = sent.iter().filter(is_kept).collect();
            let waits = |number: &&u8| {
                ledger
                    .lines
                    .values()
                    .flat_map(|it| &it.messages)
                    .any(|it| it.arguments[0] == **number)
            };
            sent.starts_with(&arrived) && sent[arrived.len()..].iter().all(waits)
        };
        applied.iter().collect::<OrdSet<_>>().len() == applied.len()
            && applied
                .iter()
                .all(|it| self.senders.iter().any(|sender| sender.stored.1.contains(it)))
            && self.senders.iter().all(is_in_order)
    }
}

/// Takes random steps, and then lets the owners finish. Returns whether the invariants held after each step.
fn explore(seed: u64, flaw: Flaw) -> bool {
    let (senders, receiver, requests, discarded) = Default::default();
    let mut model =
        Model { flaw, random: seed << 32, senders, receiver, requests, discarded, count: 0 };
    model.senders.iter_mut().chain([&mut model.receiver]).for_each(Actor::restart);
    for step in 0..200 {
        let (sender, has_faults) = (step % 2, step < 100);
        let owner = model.senders[sender].instances.len() - 1;
        if has_faults {
            model.step();
        } else {
            model.exchange(sender, owner, false);
        }
        if !model.is_sound() {
            return false;
        }
    }
    let has_lines = |it: &Actor| !it.instances.last().unwrap().0.lines.is_empty();
    !model.senders.iter().any(has_lines)
        && (model.receiver.stored.0.marks.is_empty() || !model.discarded.is_empty())
}

// promise: durable.send
#[test]
fn messages_are_applied_once_and_in_order_whatever_is_lost_repeated_or_replaced() {
    for seed in 0..if cfg!(starlings_long) { 100_000 } else { 300 } {
        assert!(explore(seed, Flaw::None), "seed {seed}");
    }
}

#[test]
fn each_rule_of_the_drivers_is_needed() {
    for flaw in
        [Flaw::NoFloor, Flaw::ReleaseBeforeCommit, Flaw::UncommittedStamp, Flaw::AnswerBeforeCommit]
    {
        assert!((0..1000).any(|seed| !explore(seed, flaw)), "{flaw:?}");
    }
}

#[test]
fn a_ledger_that_has_accepted_all_it_can_still_fits_with_an_error_on_every_line() {
    let (mut ledger, state) = (Ledger::default(), (vec![0; 900 << 10], u64::MAX));
    let error = (0..).find_map(|id: u64| {
        let (to, message) = send(0);
        let sends = vec![(Address { key: id.to_string(), ..to }, message)];
        let outcome = ledger.record(state.0.len(), (sends, Receipt::Cast), &mut || (!id, u64::MAX));
        ledger.on_failed(!id, &"é".repeat(500));
        outcome.err()
    });
    assert_eq!(error, Some(CallError::Overloaded));
    assert!(join(Some(&state), &encode(&ledger)).unwrap().0.len() <= VALUE_BYTES_MAX);
}

#[test]
fn a_full_outbox_refuses_only_sends_that_are_retried_until_a_delivery_makes_room() {
    let mut ledger = Ledger::default();
    let add = |ledger: &mut Ledger, count, receipt| {
        ledger.record(0, (vec![send(0); count], receipt), &mut || (1, 1)).map(drop)
    };
    while add(&mut ledger, 1, Receipt::Call).is_ok() {}
    assert_eq!(add(&mut ledger, 1, Receipt::Cast), Ok(()));
    assert_eq!(add(&mut ledger, 0, Receipt::Call), Ok(()));
    assert_eq!(add(&mut ledger, 1, Receipt::Mark(2, 1)), Ok(()));
    assert_eq!(add(&mut ledger, 9000, Receipt::Mark(2, 2)), Ok(()));
    assert_eq!(add(&mut ledger, 2000, Receipt::Mark(2, 3)), Err(CallError::Overloaded));
    ledger.on_applied(1, 9003);
    assert_eq!(add(&mut ledger, 1, Receipt::Call), Ok(()));
}

#[test]
fn marks_and_request_ids_are_limited() {
    let mut ledger = Ledger { retention: 100, ..Ledger::default() };
    ledger.marks.extend((0..MARKS_MAX as u64).map(|line| (line, 1)));
    assert_eq!((ledger.admit(0, 5), ledger.admit(u64::MAX, 5)), (Ok(1), Err(Response::Full)));
    ledger.release(0, 4);
    assert_eq!(ledger.admit(u64::MAX, 5), Ok(0));

    let answer =
        |id: usize| Answer { request_id: id.to_string(), digest: 0, reply: Bytes::new(), at: 0 };
    ledger.answers.extend((0..ANSWERS_MAX).map(answer));
    assert_eq!(ledger.recall("new", 0, 100), Some(Response::Full));
    assert_eq!(ledger.recall("7", 0, 101), Some(Response::Reply(Bytes::new())));
    assert_eq!(ledger.recall("new", 0, 101), None);
}

/// Goal: later builds read what this one stores and sends.
#[test]
fn the_bytes_stay_as_they_are() {
    let mut ledger = Ledger::default();
    ledger.record(0, (vec![send(9)], Receipt::Mark(3, 4)), &mut || (1, 2)).unwrap();
    ledger.answers.push_back(Answer {
        request_id: "i".into(),
        digest: 6,
        reply: vec![7].into(),
        at: 8,
    });
    ledger.release(0, 5);
    let (bytes, form) = join(Some(&(vec![42], 1)), &encode(&ledger)).unwrap();
    let golden = b"\x01\x01\x2a\x01\x01\x01\x01a\x00\x01k\x01r\x02\x01\x01\x01m\x01\x09\x00\x00\x01\x03\x04\x05\x01\x01i\x06\x01\x07\x08\x00\x00";
    assert_eq!((&*bytes, form), (&golden[..], 3));
    assert_eq!(split(&bytes, form).state, Some((&[42][..], 1)));
    assert_eq!(join(Some(&(vec![42], 1 << 40)), &[0]).unwrap().1, 2);

    let requests = [
        ledger.request(1).unwrap().1,
        Request::Release { line: 1, stamp: 2 },
        Request::Call { request_id: "i".into(), message: send(9).1 },
        Request::Wake { marker: 1 },
        Request::Repair { line: 1, number: 2, discards: true },
    ];
    let golden = b"\x00\x01\x02\x01\x01\x01m\x01\x09\x01\x01\x02\x02\x01i\x01m\x01\x09\x03\x01\x04\x01\x02\x01";
    assert_eq!(encode(&requests), golden);
    let responses = [
        Response::Done,
        Response::Applied { through: 1 },
        Response::Stale { floor: 2 },
        Response::Full,
        Response::Refused("r".into()),
        Response::Reply(vec![7].into()),
        Response::RequestIdReused,
    ];
    assert_eq!(encode(&responses), b"\x00\x01\x01\x02\x02\x03\x04\x01r\x05\x01\x07\x06");
}
