//! Tests of faulty and malicious peers. At worst, the peer's own session is closed.

use std::sync::atomic::Ordering;
use std::time::Duration;

use starlings_runtime::{ConnectError, DownReason};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout};

use super::raw_peer::{BULK_LANE, LANES, dialler, ends, join, join_as, raw, session};
use crate::cookie::Cookie;
use crate::frame::{FRAME_BYTES_MAX, PACKED, header, put_envelope};
use crate::greet::{self, Expect, HANDSHAKE_BYTES_MAX, HANDSHAKE_TIMEOUT};
use crate::pack::CAN_PACK;
use crate::testing::{Event, Net, Node, test_on_each_net};
use crate::transport::TransportConfig;
use crate::wire::{
    self, Fragment, FragmentStart, FrameKind, Handshake, Opening, Refusal, VERSION_MAX, VERSION_MIN,
};

mod envelopes;
mod replays;

/// Two nodes with a session that must not be disturbed.
async fn bystanders(net: &Net) -> (Node, Node) {
    let a = Node::start(net, "a").await;
    let b = Node::start(net, "b").await;
    a.connect(&b).await.unwrap();
    b.sees_up(&a).await;
    (a, b)
}

fn frame(seq: u32, kind: FrameKind, body: &[u8]) -> Vec<u8> {
    [&header(body.len(), seq, kind), body].concat()
}

fn envelopes(seq: u32, envelopes: &[&[u8]]) -> Vec<u8> {
    let mut body = Vec::new();
    envelopes.iter().for_each(|envelope| put_envelope(&envelope.to_vec().into(), &mut body));
    frame(seq, FrameKind::Envelopes, &body)
}

fn fragment(seq: u32, message: u32, bytes: Option<u32>, part: &[u8]) -> Vec<u8> {
    let start = bytes.map(|bytes| FragmentStart { bytes, after: None });
    let head = postcard::to_vec(&Fragment { message, start }).unwrap();
    frame(seq, FrameKind::Fragment, &[&head, part].concat())
}

// promise: message.loss
// promise: node.garbage: A peer that violates the protocol loses its own session. Other sessions are not affected.
test_on_each_net!(bytes_that_break_the_protocol_end_their_session_only);
#[expect(clippy::too_many_lines, reason = "most of it is a table of cases")]
async fn bytes_that_break_the_protocol_end_their_session_only(net: Net) {
    let too_large = u32::try_from(FRAME_BYTES_MAX + 6).unwrap();
    let mut unknown = frame(0, FrameKind::Envelopes, b"");
    unknown[8] = 77;
    let envelope = || envelopes(0, &[b"x"]);
    let packed = |body: &[u8]| {
        let mut bytes = frame(0, FrameKind::Envelopes, body);
        bytes[8] |= PACKED;
        bytes
    };
    let bomb = [&u32::MAX.to_le_bytes()[..], &[0; 64]].concat();
    let packs = |why| {
        if CAN_PACK {
            why
        } else {
            "received a compressed frame, but compression was not negotiated"
        }
    };
    // Each case has the reason for the close, the lane, and what the peer sends on that lane.
    let cases: [(&str, u8, Vec<u8>); 27] = [
        (packs("a compressed frame cannot be decompressed"), 1, packed(&[1, 0, 0, 0, 0xff])),
        (
            packs(
                "a compressed frame would expand to 4294967295 bytes, which is outside the allowed range",
            ),
            1,
            packed(&bomb),
        ),
        ("a frame of 131078 bytes exceeds the size limit", 1, too_large.to_le_bytes().to_vec()),
        ("a frame of 4294967295 bytes exceeds the size limit", 0, vec![0xff; 4]),
        ("a frame of 4294967295 bytes exceeds the size limit", 1, vec![0xff; 4]),
        ("a frame of 4294967295 bytes exceeds the size limit", BULK_LANE, vec![0xff; 4]),
        ("a frame of 0 bytes is shorter than its header", 1, vec![0; 4]),
        ("unknown frame kind 77", 1, unknown),
        ("received frame 1, but expected frame 0", 1, envelopes(1, &[b"x"])),
        ("received frame 0, but expected frame 1", 1, envelope().repeat(2)),
        (
            "received a message that extends past the end of its frame",
            1,
            frame(0, FrameKind::Envelopes, &[2, 7]),
        ),
        (
            "received a message that extends past the end of its frame",
            1,
            frame(0, FrameKind::Envelopes, &[0xff; 9]),
        ),
        ("frame type Envelopes is not allowed on connection 0 of the session", 0, envelope()),
        (
            "frame type Envelopes is not allowed on connection 3 of the session",
            BULK_LANE,
            envelope(),
        ),
        (
            "frame type Fragment is not allowed on connection 1 of the session",
            1,
            fragment(0, 0, Some(1), b"x"),
        ),
        ("the bytes end before the value does", BULK_LANE, frame(0, FrameKind::Fragment, b"")),
        ("a fragment of message 0 is out of order", BULK_LANE, fragment(0, 0, None, b"x")),
        (
            "a message of 4294967295 bytes exceeds the size limit",
            BULK_LANE,
            fragment(0, 0, Some(u32::MAX), b"x"),
        ),
        (
            "a fragment of message 0 is empty, or longer than the rest of the message",
            BULK_LANE,
            fragment(0, 0, Some(1), b"xx"),
        ),
        (
            "frame type Delivered is not allowed on connection 1 of the session",
            1,
            frame(0, FrameKind::Delivered, &[0]),
        ),
        (
            "the peer acknowledged message 0, which this node never sent",
            0,
            frame(0, FrameKind::Delivered, &[0]),
        ),
        (
            "an acknowledgement must have 2 frame counts, but the peer sent 1",
            0,
            frame(0, FrameKind::Heartbeat, &[1, 0]),
        ),
        (
            "an acknowledgement is not allowed on connection 1 of the session",
            1,
            frame(0, FrameKind::Heartbeat, &[1, 0]),
        ),
        (
            "frame type Idle is not allowed on connection 1 of the session",
            1,
            frame(0, FrameKind::Idle, &[2]),
        ),
        (
            "the peer sent an unexpected message while negotiating the close of an idle session",
            0,
            frame(0, FrameKind::Idle, &[2]),
        ),
        (
            "the peer closed a session as idle while it was in use",
            0,
            frame(0, FrameKind::Goodbye, &[2]),
        ),
        ("cannot decode the peer's close message", 0, frame(0, FrameKind::Goodbye, b"\xff")),
    ];
    let (a, b) = bystanders(&net).await;
    for (n, (why, lane, bytes)) in cases.iter().enumerate() {
        let mut lanes = session(&net, &a).await;
        lanes[usize::from(*lane)].write.write_all(bytes).await.unwrap();
        a.sees(why, |events| events.iter().filter(|event| is_violation(event)).count() > n).await;
        let down =
            Event::Down("raw@h".parse().unwrap(), DownReason::ProtocolError((*why).to_owned()));
        assert_eq!(a.events().last(), Some(&down));
        ends(&mut lanes[0]).await;
        ends(&mut lanes[1]).await;
    }
    a.talks_to(&b, "undisturbed").await;
}

fn is_violation(event: &Event) -> bool {
    matches!(event, Event::Down(_, DownReason::ProtocolError(_)))
}

test_on_each_net!(frame_cut_short_by_the_end_is_not_delivered);
async fn frame_cut_short_by_the_end_is_not_delivered(net: Net) {
    let (a, b) = bystanders(&net).await;
    let mut lanes = session(&net, &a).await;
    let bytes = envelopes(0, &[b"cut short"]);
    lanes[1].write.write_all(&bytes[..12]).await.unwrap();
    lanes[1].write.shutdown().await.unwrap();
    let raw = "raw@h".parse().unwrap();
    let down = Event::Down(raw, DownReason::Closed);
    a.sees("the down", |events| events.last() == Some(&down)).await;
    assert_eq!(a.events().len(), 3, "two ups and a down: {:?}", a.events());
    ends(&mut lanes[0]).await;
    a.talks_to(&b, "undisturbed").await;
}

// promise: node.peers
test_on_each_net!(wrong_cookie_is_refused_at_both_ends);
async fn wrong_cookie_is_refused_at_both_ends(net: Net) {
    let (a, b) = bystanders(&net).await;
    let refused = join(&net, &a, b"guess", 0).await.err();
    assert_eq!(refused, Some(Handshake::Refuse(Refusal::WrongCookie)));
    let c = Node::start_as(&net, "c", 1, |config, _| {
        config.cookie = Cookie::new(*b"guess");
    });
    let refused = c.await.connect(&a).await;
    let Err(ConnectError::HandshakeFailed { why, .. }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(why, "the peer refused: the cookies differ");
    a.talks_to(&b, "undisturbed").await;
    assert_eq!(a.infos().len(), 1);
}

test_on_each_net!(unknown_version_is_told_ours);
async fn unknown_version_is_told_ours(net: Net) {
    let (a, b) = bystanders(&net).await;
    let mut connection = raw(&net, &a).await;
    let mut hello = dialler(b"secret", 1, None, 0, true).hello().clone();
    hello.preamble.version_min = VERSION_MAX + 1;
    hello.preamble.version_max = VERSION_MAX + 2;
    greet::send(&mut connection, &hello).await.unwrap();
    let bytes = greet::receive(&mut connection, Expect::Plain).await.unwrap();
    let refusal = Refusal::Version { version_min: VERSION_MIN, version_max: VERSION_MAX };
    assert_eq!(wire::decode(&bytes), Some(Handshake::Refuse(refusal)));
    ends(&mut connection).await;
    a.talks_to(&b, "undisturbed").await;
}

test_on_each_net!(listener_of_another_version_fails_the_connect);
async fn listener_of_another_version_fails_the_connect(net: Net) {
    let (a, b) = bystanders(&net).await;
    let listener = net.pipe("raw").listen(match net {
        Net::Tcp => "127.0.0.1:0",
        Net::Memory(_) => "memory:raw",
    });
    let listener = listener.await.unwrap();
    let address = listener.local_address();
    let answer = async {
        let mut connection = listener.accept().await.unwrap();
        let bytes = greet::receive(&mut connection, Expect::Plain).await.unwrap();
        assert!(matches!(Opening::decode(&bytes), Opening::Hello(_)));
        let refusal =
            Refusal::Version { version_min: VERSION_MAX + 1, version_max: VERSION_MAX + 2 };
        greet::send(&mut connection, &Handshake::Refuse(refusal)).await.unwrap();
    };
    let raw = "raw@h".parse().unwrap();
    let (refused, ()) = tokio::join!(a.connect_at(raw, &address), answer);
    assert!(matches!(refused, Err(ConnectError::HandshakeFailed { .. })), "{refused:?}");
    a.talks_to(&b, "undisturbed").await;
}

test_on_each_net!(random_bytes_on_the_listening_port_are_closed);
/// Goal: garbage of any kind gets no answer, and its connection is closed immediately.
/// Method: send bytes from a seeded generator, and the first bytes of other protocols.
async fn random_bytes_on_the_listening_port_are_closed(net: Net) {
    let mut seed = 0x9e37_79b9_7f4a_7c15_u64;
    let mut random = move || {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed
    };
    let (a, b) = bystanders(&net).await;
    for n in 0..50_usize {
        let mut connection = raw(&net, &a).await;
        let bytes: Vec<u8> = match n {
            0 => b"GET / HTTP/1.1\r\nhost: x\r\n\r\n".to_vec(),
            1 => u32::try_from(HANDSHAKE_BYTES_MAX + 1).unwrap().to_le_bytes().to_vec(),
            _ => {
                let body = (0..n).flat_map(|_| random().to_le_bytes());
                let length = u32::try_from(8 * n).unwrap().to_le_bytes();
                length.into_iter().chain(body).collect()
            }
        };
        let _ = connection.write.write_all(&bytes).await;
        ends(&mut connection).await;
    }
    a.talks_to(&b, "undisturbed").await;
    assert_eq!(a.infos().len(), 1, "no other peer was admitted");
}

/// Goal: a dialler that sends nothing is closed after the handshake timeout, and keeps no other dialler out
/// until then, even if there are more of them than handshakes may run at once.
/// Method: virtual time.
#[tokio::test(start_paused = true)]
async fn silent_diallers_do_not_keep_others_out_for_long() {
    let net = Net::memory();
    let (a, b) = bystanders(&net).await;
    let mut silent = Vec::new();
    for _ in 0..crate::HANDSHAKES_MAX + 3 {
        silent.push(raw(&net, &a).await);
        // Yield, because the listener's backlog cannot hold all of these connections.
        tokio::task::yield_now().await;
    }
    let c = Node::start(&net, "c").await;
    let begun = Instant::now();
    assert_eq!(c.connect(&a).await, Ok(()));
    assert!(begun.elapsed() < Duration::from_millis(500), "{:?}", begun.elapsed());
    for connection in silent.iter_mut().rev() {
        ends(connection).await;
    }
    assert!(begun.elapsed() >= HANDSHAKE_TIMEOUT);
    a.talks_to(&b, "undisturbed").await;
}

/// Goal: a session that lacks some of its lanes is abandoned, and a complete one can be established afterwards.
/// Method: virtual time.
#[tokio::test(start_paused = true)]
async fn session_that_is_never_completed_is_given_up() {
    let net = Net::memory();
    let (a, b) = bystanders(&net).await;
    let mut control = join(&net, &a, b"secret", 0).await.unwrap();
    ends(&mut control).await;
    let lanes = session(&net, &a).await;
    assert_eq!(lanes.len(), usize::from(LANES));
    a.sees("the whole one", |events| {
        events.iter().filter(|event| matches!(event, Event::Up(_))).count() == 2
    })
    .await;
    a.talks_to(&b, "undisturbed").await;
}

test_on_each_net!(peer_that_lost_its_session_gets_another_at_once);
/// Goal: a peer that is first to notice the loss of a session gets a new one without waiting for this end's silent period.
async fn peer_that_lost_its_session_gets_another_at_once(net: Net) {
    let (a, b) = bystanders(&net).await;
    let _first = session(&net, &a).await;
    a.sees("the first session", |events| {
        events.iter().any(|event| matches!(event, Event::Up(peer) if peer.node.as_str() == "raw@h"))
    })
    .await;
    let refused = join_as(&net, &a, dialler(b"secret", 2, None, 0, true)).await.err();
    assert_eq!(refused, Some(Handshake::Refuse(Refusal::AlreadyConnected)));
    let mut second = Vec::new();
    for lane in 0..LANES {
        let dialler = dialler(b"secret", 2, Some(1), lane, true);
        second.push(join_as(&net, &a, dialler).await.unwrap());
    }
    a.sees("the second session", |events| {
        let of_raw = |event: &&Event| match event {
            Event::Up(peer) => peer.node.as_str() == "raw@h",
            Event::Down(peer, _) => peer.as_str() == "raw@h",
            Event::Delivered(..) => false,
        };
        events.iter().filter(of_raw).count() == 3
    })
    .await;
    a.talks_to(&b, "undisturbed").await;
}

/// Goal: unauthenticated connections cannot flood the log, however many arrive. Each kind is logged once immediately, and
/// then every five minutes. All of them are counted.
#[tokio::test(start_paused = true)]
async fn a_thousand_unauthenticated_connections_of_each_kind_log_one_line() {
    const COUNT: u64 = 1000;
    let net = Net::memory();
    let a = Node::start(&net, "a").await;
    let pipe = net.pipe("stranger");
    let cookie = |config: &mut TransportConfig, _: &mut Vec<u8>| config.cookie = Cookie::new("?");
    let wrong = Node::start_as(&net, "w", 1, cookie).await;
    let mut came = 0;
    let mut told = 0;
    for (kind, lines) in [("silent", 1), ("leaves", 0), ("garbage", 1), ("wrong cookie", 1)] {
        let mut silent = Vec::new();
        for _ in 0..COUNT {
            if kind == "wrong cookie" {
                assert!(wrong.connect(&a).await.is_err());
                continue;
            }
            let mut stranger = loop {
                match pipe.dial(&a.address).await {
                    Ok(stranger) => break stranger,
                    // The listener's backlog is full.
                    Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
                }
            };
            if kind == "garbage" {
                stranger.write.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
            }
            if kind != "leaves" {
                silent.push(stranger);
            }
        }
        came += COUNT;
        let counted = || a.hub.refusals.count().load(Ordering::Relaxed);
        let all = async {
            while counted() < came {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(Duration::from_secs(50), all)
            .await
            .unwrap_or_else(|_| panic!("{kind}: {}", counted()));
        assert_eq!(counted(), came, "{kind}");
        told += lines;
        assert_eq!(a.hub.refusals.warnings(), told, "{kind}");
    }
}
