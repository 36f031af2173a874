//! The messages of version 9, which all later versions have too. These bytes must not change.

use super::super::{
    After, Fragment, FragmentStart, FrameKind, Goodbye, Handshake, Idle, NewPulse, Opening,
    Refusal, Versions, decode,
};
use super::{challenge_of, golden, hello_of, hex, pulse};
use crate::cookie::{Cookie, Prover, Said};

#[test]
fn hello_has_its_bytes() {
    let hello = hello_of(Versions { min: 3, max: 10 });
    let bytes = postcard::to_vec(&hello).unwrap();
    let expected = format!(
        "5354524c030a 0361406807 03624068 00 ac02 01ac02 00 03 e807 8827 01 {}",
        "01".repeat(32)
    );
    assert_eq!(hex(&bytes), expected.replace(' ', ""));
    assert_eq!(Opening::decode(&bytes), Opening::Hello(Box::new(hello)));
}

#[test]
fn handshake_messages_have_their_bytes() {
    let challenge = format!("00 0a 0362406809 01 03 e807 8827 00 {}", "02".repeat(32));
    golden(&Handshake::Challenge(challenge_of(10)), &challenge.replace(' ', ""));
    golden(&Handshake::Proof([3; 32]), &format!("01{}", "03".repeat(32)));
    golden(
        &Handshake::Welcome { proof: [4; 32], greeting: vec![0xaa] },
        &format!("02{}01aa", "04".repeat(32)),
    );
    golden(&Handshake::Ready { greeting: vec![0xbb, 0xcc] }, "0302bbcc");
}

#[test]
fn refusals_have_their_bytes() {
    let version = Refusal::Version { version_min: 1, version_max: 2 };
    let refusals = [
        (version, "04000102"),
        (Refusal::NotThisNode("b@h".parse().unwrap()), "040103624068"),
        (Refusal::WrongCookie, "0402"),
        (Refusal::Malformed, "0403"),
        (Refusal::AlreadyConnected, "0404"),
        (Refusal::SimultaneousDial, "0405"),
        (Refusal::OlderIncarnation, "0406"),
        (Refusal::UnknownSession, "0407"),
        (Refusal::ShuttingDown, "0408"),
        (Refusal::NotAllowed, "0409"),
    ];
    for (refusal, expected) in refusals {
        golden(&Handshake::Refuse(refusal), expected);
    }
}

#[test]
fn frame_kinds_and_goodbyes_have_their_bytes() {
    use FrameKind::{Delivered, Envelopes, Goodbye as Farewell, Heartbeat};
    let kinds = [Envelopes, Heartbeat, Farewell, FrameKind::Fragment, Delivered, FrameKind::Pulse];
    assert_eq!(kinds.map(FrameKind::byte), [1, 2, 3, 4, 5, 6]);
    assert_eq!(postcard::to_vec(&Goodbye::Disconnect).unwrap(), [0]);
    assert_eq!(postcard::to_vec(&Goodbye::Shutdown).unwrap(), [1]);
    assert_eq!(postcard::to_vec(&Goodbye::Replaced).unwrap(), [3]);
}

#[test]
fn new_pulses_have_their_bytes() {
    let new = NewPulse { pulse: pulse(), is_answer: true };
    assert_eq!(postcard::to_vec(&new).unwrap(), [232, 7, 136, 39, 1]);
}

#[test]
fn fragments_have_their_bytes() {
    let middle = Fragment { message: 300, start: None };
    assert_eq!(postcard::to_vec(&middle).unwrap(), [172, 2, 0]);
    let start = FragmentStart { bytes: 300, after: None };
    let alone = Fragment { message: 1, start: Some(start) };
    assert_eq!(postcard::to_vec(&alone).unwrap(), [1, 1, 172, 2, 0]);
    let start = FragmentStart { bytes: 300, after: Some(After { lane: 1, frames: 300 }) };
    let first = Fragment { message: 1, start: Some(start) };
    assert_eq!(postcard::to_vec(&first).unwrap(), [1, 1, 172, 2, 1, 1, 172, 2]);
}

#[test]
fn messages_about_an_idle_session_have_their_bytes() {
    assert_eq!(FrameKind::Idle.byte(), 7);
    let words = [
        (Idle::Ask(vec![1, 300]), "000201ac02"),
        (Idle::Agree(vec![0, u32::MAX]), "010200ffffffff0f"),
        (Idle::Decline, "02"),
        (Idle::Withdraw, "03"),
    ];
    for (said, expected) in words {
        let bytes = postcard::to_vec(&said).unwrap();
        assert_eq!((hex(&bytes), decode(&bytes)), (expected.to_owned(), Some(said)));
    }
    assert_eq!(postcard::to_vec(&Goodbye::Idle).unwrap(), [2]);
}

/// The proofs were computed with another program.
#[test]
fn proofs_have_their_bytes_with_a_channel_and_without() {
    let hello = hello_of(Versions { min: 3, max: 5 });
    let challenge = challenge_of(5);
    let table = [
        (Prover::Dialler, None, "5410f275b262050e3ef3de5faf3bbcfc7caa8cebc5c1c8712b76c3b14ceb77e7"),
        (
            Prover::Listener,
            None,
            "b3b512f8b1085147f34ee15b9d0f70e5d9459d808fabd65f4129226f5748d3b7",
        ),
        (
            Prover::Dialler,
            Some(&[3; 32]),
            "69ae87da3b9459a50bfa02296ed7bbea9699ad41e6ab222960d741c887566516",
        ),
        (
            Prover::Listener,
            Some(&[3; 32]),
            "deb073ab9375eaefb2a46310bd3c61d69dcc084a3149e50c891d6518fb8349e5",
        ),
    ];
    for (prover, channel, expected) in table {
        let said = Said { hello: &hello, challenge: &challenge, channel, offers_plain: false };
        assert_eq!(hex(&Cookie::new(*b"secret").prove(prover, said)), expected);
    }
}
