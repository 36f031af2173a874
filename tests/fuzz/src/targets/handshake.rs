//! Handshake messages in any order, passed to the state machines of the dialer and the listener.

use starlings_runtime::{Incarnation, NodeInstance};
use starlings_transport::Cookie;
use starlings_transport::internal::fuzzing::prove;
use starlings_transport::internal::tests::handshake::{
    Claim, Dialler, Listener, ListenerInput, Output, Party,
};
use starlings_transport::internal::tests::wire::{Handshake, Opening, Pulse, Versions, decode};
use starlings_transport::internal::tests::{Prover, Said};

use crate::parts;

/// A node with this name.
pub(crate) fn party(name: &str) -> Party {
    Party {
        me: instance(name),
        versions: Versions::ALL,
        hidden: false,
        pulse: Pulse { heartbeat_ms: 1000, silent_ms: 5000 },
        lanes: 4,
        unpacks: true,
        allows_plain: true,
    }
}

pub(crate) fn instance(name: &str) -> NodeInstance {
    NodeInstance { node: name.parse().expect("a name"), incarnation: Incarnation(7) }
}

pub(crate) fn cookie() -> Cookie {
    Cookie::new(*b"fuzz")
}

pub(crate) fn dialler() -> Dialler {
    let claim = Claim { peer: instance("a@h"), session: 1, lost: None, lane: 0, lanes: 4 };
    let wanted = "b@h".parse().expect("a name");
    Dialler::new(party("a@h"), cookie(), wanted, &claim, vec![1], [1; 32])
}

pub(crate) fn listener() -> Listener {
    Listener::new(party("b@h"), cookie(), [2; 32])
}

/// The parts of the input are the incoming messages. A proof of 32 zeros is replaced with the correct proof, so that the
/// fuzzer can reach the later steps.
pub fn run(bytes: &[u8]) {
    let (mut dialler, mut listener) = (dialler(), listener());
    let (mut from_dialler, mut from_listener) = (Vec::new(), Vec::new());
    let (mut said, mut is_first) = (None, true);
    for part in parts(bytes) {
        let opening = Opening::decode(part);
        if let Opening::Hello(hello) = &opening {
            let again = postcard::to_vec(hello).expect("a hello");
            assert_eq!(Opening::decode(&again), opening, "encoded again");
        }
        let mut message = decode::<Handshake>(part);
        if let Some(message) = &message {
            let again = postcard::to_vec(message).expect("a message");
            assert_eq!(decode::<Handshake>(&again).as_ref(), Some(message), "encoded again");
        }
        dialler.handle(message.clone(), &mut from_dialler);
        if let (Some(Handshake::Proof(proof)), Some(said)) = (&mut message, &said)
            && *proof == [0; 32]
        {
            let (hello, challenge, offers_plain) = said;
            let said = Said { hello, challenge, channel: None, offers_plain: *offers_plain };
            *proof = prove(&cookie(), Prover::Dialler, said);
        }
        if std::mem::take(&mut is_first) {
            listener.handle(ListenerInput::Opened(opening.clone()), &mut from_listener);
            if let (Opening::Hello(hello), Some(Output::Send(answer))) =
                (opening, from_listener.first())
                && let Some(challenge) = answer.challenge()
            {
                let offers_plain = matches!(answer, Handshake::PlainChallenge(_));
                said = Some((*hello, challenge.clone(), offers_plain));
            }
        } else {
            listener.handle(ListenerInput::Received(message), &mut from_listener);
        }
        if from_listener.last() == Some(&Output::Encrypt) {
            listener.handle(ListenerInput::Encrypted([3; 32]), &mut from_listener);
        }
        if from_dialler.last() == Some(&Output::Encrypt) {
            from_dialler.extend(dialler.prove_on([3; 32]).map(Output::Send));
        }
        if matches!(from_listener.last(), Some(Output::Proven(_))) {
            let greeting = vec![2];
            listener.handle(ListenerInput::Admitted { greeting }, &mut from_listener);
        }
    }
    for outbox in [&from_dialler, &from_listener] {
        let ends = outbox.iter().filter(|o| matches!(o, Output::Done(_) | Output::Failed(_)));
        assert!(ends.count() <= 1, "a handshake ends once: {outbox:?}");
        let is_end = |o: &Output| matches!(o, Output::Done(_) | Output::Failed(_));
        let last = outbox.iter().position(is_end);
        assert!(last.is_none_or(|at| at + 1 == outbox.len()), "nothing after it: {outbox:?}");
    }
}
