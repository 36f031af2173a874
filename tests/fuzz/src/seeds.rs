//! Well-formed inputs for each target, from which fuzzing starts.

use starlings_runtime::internal::fuzzing;
use starlings_runtime::{AnyPid, append};
use starlings_transport::internal::fuzzing::{
    admitted, body, datagram, datagram_parts, frame, named, pack, proxy_answer,
    resumption_messages, unwrapped,
};
use starlings_transport::internal::tests::handshake::{ListenerInput, Output};
use starlings_transport::internal::tests::membership::{
    Fact, MEMBERSHIP_VERSION, Message as MembershipMessage, Update,
};
use starlings_transport::internal::tests::wire::{
    After, Fragment, FragmentStart, Goodbye, Handshake, Idle, NewPulse, Opening, Pulse, Refusal,
};
use starlings_transport::pipe::Binding;

use crate::joined;
use crate::targets::handshake::{dialler, instance, listener};
use crate::targets::membership::address;
use crate::targets::node::{asks_for_child, facts, function};

mod mesh;
pub mod named;
mod pipes;
mod services;
pub mod storage;
pub mod tables;

pub use mesh::mesh;
pub use pipes::{certificates, proxy, upgrade, websocket};
pub use services::{batches, cache, directory, feeds, groups, keyed, names, presence, topics};

fn encoded(message: &impl serde::Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(message, &mut bytes).expect("a seed can be encoded");
    bytes
}

/// Envelopes of every kind, addressed to the target's actor.
pub fn envelopes() -> Vec<Vec<u8>> {
    let (serial, args, _) = facts();
    let places = 0..4;
    let of = |place| fuzzing::envelopes(serial, place, ("fuzz.counter", args), &encoded(&1_i64));
    let (name, key) = function();
    let args = encoded(&(vec![1_i64, -2], Some("no")));
    let run = fuzzing::run_envelope(name, key, &args);
    places.flat_map(of).chain([run, asks_for_child()]).collect()
}

/// Each envelope alone, and sequences of them.
pub fn conversations() -> Vec<Vec<u8>> {
    let all = envelopes();
    let mut conversations: Vec<_> =
        all.iter().map(|one| joined(std::slice::from_ref(one))).collect();
    conversations.extend(all.chunks(all.len() / 4).map(joined));
    conversations
}

/// The greeting of a node.
pub fn greetings() -> Vec<Vec<u8>> {
    vec![facts().2]
}

/// Streams with frames of each kind, small and large, compressed and uncompressed.
pub fn frames() -> Vec<Vec<u8>> {
    let envelopes = body(&[vec![1; 5], Vec::new(), vec![2; 300]]);
    let bodies = [envelopes, Vec::new(), vec![0], vec![3, 1, 5, 0, 9], vec![3], vec![1, 1, 0]];
    let frames = (0..).zip(1..).zip(&bodies);
    let stream: Vec<u8> =
        frames.filter_map(|((seq, kind), body)| frame(seq, kind, body)).flatten().collect();
    let mut packed = stream.clone();
    pack(&mut packed);
    assert!(packed.len() < stream.len(), "something is packed");
    [(0, &stream), (255, &stream), (6, &packed)]
        .map(|(step, it)| [&[step], &it[..]].concat())
        .into()
}

/// A successful handshake, and refusals.
pub fn handshake() -> Vec<Vec<u8>> {
    let (mut dialler, mut listener) = (dialler(), listener());
    let (mut said, mut heard) = (Vec::new(), Vec::new());
    let hello = dialler.hello().clone();
    listener.handle(ListenerInput::Opened(Opening::Hello(Box::new(hello.clone()))), &mut heard);
    let Some(Output::Send(challenge)) = heard.pop() else { panic!("a challenge") };
    dialler.handle(Some(challenge.clone()), &mut said);
    let proof = Handshake::Proof([0; 32]);
    let welcome = Handshake::Welcome { proof: [4; 32], greeting: vec![1, 2] };
    let ready = Handshake::Ready { greeting: vec![1, 2] };
    let refuse = Handshake::Refuse(Refusal::Version { version_min: 1, version_max: 2 });
    let [challenge, proof, welcome, ready, refuse] =
        [challenge, proof, welcome, ready, refuse].map(|message| encoded(&message));
    let hello = encoded(&hello);
    vec![
        joined(&[hello.clone(), proof, ready]),
        joined(&[challenge.clone(), welcome]),
        joined(&[challenge, refuse]),
        joined(&[hello]),
    ]
}

/// An offer, two requests, an answer, a receipt, acknowledged offsets, and the start of a new connection.
pub fn resume() -> Vec<Vec<u8>> {
    let messages: [&[u8]; 5] = [
        b"\x01\x01\x03b@h",
        b"\x00\x02\x03\x01\x03b@h\xac\x02\x07",
        b"\x01\x03b@h",
        b"\x00",
        b"\x02\x01\x02\x01\x02\x09\xac\x02\x01\x04",
    ];
    assert!(messages.iter().all(|message| !resumption_messages(message).is_empty()));
    let connection = [&90_u64.to_le_bytes()[..], &[7; 30]].concat();
    let others = [encoded(&vec![1_u64, 4, 2, 5, 3]), connection];
    messages.map(<[u8]>::to_vec).into_iter().chain(others).collect()
}

/// Bodies of frames.
pub fn bodies() -> Vec<Vec<u8>> {
    let pulse = Pulse { heartbeat_ms: 100, silent_ms: 500 };
    let bodies = [
        encoded(&Goodbye::Disconnect),
        encoded(&Goodbye::Shutdown),
        encoded(&Goodbye::Idle),
        encoded(&Goodbye::Replaced),
        encoded(&Idle::Ask(vec![0, 300])),
        encoded(&Idle::Agree(vec![0, 300])),
        encoded(&Idle::Decline),
        encoded(&Idle::Withdraw),
        encoded(&NewPulse { pulse, is_answer: false }),
        encoded(&NewPulse { pulse, is_answer: true }),
        encoded(&0_u32),
        encoded(&300_u32),
    ];
    let mut all: Vec<_> = bodies.iter().map(|body| joined(std::slice::from_ref(body))).collect();
    all.push(joined(&bodies));
    all
}

/// Messages in interleaved fragments.
pub fn bulk() -> Vec<Vec<u8>> {
    let begins = |message, bytes, after| {
        let start = Some(FragmentStart { bytes, after });
        [encoded(&Fragment { message, start }), vec![7; 10]].concat()
    };
    let goes_on = |message| [encoded(&Fragment { message, start: None }), vec![8; 10]].concat();
    let after = Some(After { lane: 1, frames: 5 });
    vec![
        joined(&[begins(0, 10, None)]),
        joined(&[begins(0, 20, after), begins(1, 30, None), goes_on(1), goes_on(0), goes_on(1)]),
        (0..64).map(|n| [17, 2, 65, 3, 2, 34, 3, 7][n % 8]).collect(),
    ]
}

fn pid() -> AnyPid {
    AnyPid::unbound(instance("b@h"), 7)
}

/// Pids as bytes and as text.
pub fn pids() -> Vec<Vec<u8>> {
    let texts = ["<0.7>", "<b@h.7>", "<b@h#7.7>", "b@h"];
    let mut pids: Vec<_> = texts.iter().map(|text| text.as_bytes().to_vec()).collect();
    pids.push(encoded(&pid()));
    pids
}

/// Gossip datagrams with each kind of message and each kind of update, from one or two peers.
pub fn membership() -> Vec<Vec<u8>> {
    let fact = |name, refutation| {
        let (member, address) = (instance(name), address(name));
        Fact { member, refutation, address }
    };
    let (me, b, c) = (fact("a@h", 0), fact("b@h", 0), fact("c@h", 1));
    let node = |fact: &Fact| fact.member.node.clone();
    let messages = [
        MembershipMessage::Ping { number: 7, to: node(&me) },
        MembershipMessage::Ack { number: 0 },
        MembershipMessage::PingRequest { number: 7, target: node(&c), address: c.address.clone() },
        MembershipMessage::Relayed { number: 0 },
        MembershipMessage::Nack { number: 0 },
        MembershipMessage::Gossip,
        MembershipMessage::Transfer,
        MembershipMessage::Sync { digest: 1, is_answer: false },
    ];
    let suspect = |whom: &Fact, by: &Fact| {
        let (member, refutation) = (whom.member.clone(), whom.refutation);
        Update::Suspect { member, refutation, accuser: node(by) }
    };
    let news = [
        vec![Update::Up(c.clone())],
        vec![suspect(&me, &b), suspect(&c, &b)],
        vec![Update::Down { fact: c.clone(), accusers: vec![node(&b), node(&me)] }],
        vec![Update::Left(c.clone())],
    ];
    let gossip = || MembershipMessage::Gossip;
    let mut bodies: Vec<_> = messages.iter().map(|message| datagram(&b, message, &[])).collect();
    bodies.extend(news.iter().map(|news| datagram(&b, &gossip(), news)));
    bodies.push(datagram(&c, &gossip(), &[suspect(&b, &c)]));
    assert!(bodies.iter().all(|body| body[0] == MEMBERSHIP_VERSION));
    let mut all: Vec<_> = bodies.iter().map(|body| joined(std::slice::from_ref(body))).collect();
    all.push(joined(&bodies));
    bodies.push(Vec::new());
    bodies.reverse();
    all.push(joined(&bodies));
    all
}

/// Checks that the seeds are well formed.
///
/// # Panics
/// If a seed is not.
pub fn check() {
    let taken = |bytes: Vec<u8>| crate::parts(&bytes).map(<[u8]>::to_vec).collect::<Vec<_>>();
    for envelope in envelopes() {
        assert!(fuzzing::splits(&envelope), "{envelope:?}");
    }
    for datagram in membership().into_iter().flat_map(taken) {
        assert!(datagram.is_empty() || datagram_parts(&datagram).is_some(), "{datagram:?}");
    }
    for stream in frames() {
        let (cut, is_broken) =
            starlings_transport::internal::fuzzing::cut(&stream[1..], usize::MAX);
        assert!(cut.len() == 6 && !is_broken, "{cut:?}");
    }
    services::check();
    tables::check();
    storage::check();
    named::check();
    for message in mesh().into_iter().flat_map(taken) {
        let mut node = starlings_discovery::internal::fuzzing::Mesh::new(&instance("a@h").node);
        assert!(node.receive(&instance("b@h"), &message), "{message:?}");
    }
    let through = proxy().iter().filter_map(|answer| proxy_answer(answer, 1)).collect::<Vec<_>>();
    assert_eq!(through, [b"STRL"]);
    let ends = websocket().iter().map(|stream| unwrapped(stream, 1)).collect::<Vec<_>>();
    assert_eq!(ends[0], (b"STRLSTRL".to_vec(), true));
    assert_eq!([&ends[1], &ends[2]], [&(b"STRL".to_vec(), false); 2]);
    let entered = upgrade().iter().map(|request| admitted(request, 100)).collect::<Vec<_>>();
    assert_eq!(entered, [Some((b"STRLRR".to_vec(), true)), None]);
    for certificate in certificates() {
        let named = named(Binding::Node, &certificate).expect("a certificate");
        assert_eq!(named.names(), ["starlings://shop@h1.example.org"]);
    }
}
