//! The internals of this crate that the fuzz targets in `tests/fuzz/` need. Exists only with `--cfg starlings_fuzz`.

use std::future::Future as _;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use crate::cookie::{Cookie, Prover, Said};
use crate::frame::{self, Envelopes, Frames};
use crate::pack;
#[cfg(feature = "tls")]
use crate::pipe::{Binding, PeerIdentity, credentials};
use crate::proto::membership::{self, Fact, Message, Update};
use crate::proto::stream::{Received, Retained};
use crate::wire::{self, Answer, FrameKind, Offer, Receipt, Request};

#[cfg(feature = "websocket")]
pub use crate::pipe::websocket::fuzzing::{admitted, proxy_answer, unwrapped};
pub use crate::proto::bulk::{FRAGMENT_BYTES, Incoming, Outgoing};
pub use crate::proto::session::{Facts, IdleRules, Input, Output, Sequence, State};

/// The nodes that the holder of a certificate may be. `None` if it does not parse, or does not matter.
#[cfg(feature = "tls")]
#[must_use]
pub fn named(binding: Binding, certificate: &[u8]) -> Option<PeerIdentity> {
    credentials::named(binding, certificate)
}

/// The proof that a peer with this cookie sends in its handshake.
#[must_use]
pub fn prove(cookie: &Cookie, prover: Prover, said: Said<'_>) -> [u8; wire::PROOF_BYTES] {
    cookie.prove(prover, said)
}

/// A frame: its sequence number, the byte of its kind, whether it is packed, its body.
pub type Cut = (u32, u8, bool, Vec<u8>);

/// Parses frames from bytes that arrive in chunks of at most `step`. Also returns whether invalid bytes follow.
#[must_use]
pub fn cut(bytes: &[u8], step: usize) -> (Vec<Cut>, bool) {
    let mut frames = Frames::default();
    let mut cut = Vec::new();
    for mut piece in bytes.chunks(step.max(1)) {
        while !piece.is_empty() {
            let filled =
                pin!(frames.fill(&mut piece)).poll(&mut Context::from_waker(Waker::noop()));
            assert!(matches!(filled, Poll::Ready(Ok(1..))), "there was something to read");
            loop {
                match frames.next() {
                    Ok(None) => break,
                    Ok(Some(frame)) => {
                        let body = frame.body.to_vec();
                        cut.push((frame.seq, frame.kind.byte(), frame.is_packed, body));
                    }
                    Err(_) => return (cut, true),
                }
            }
        }
    }
    (cut, false)
}

/// The envelopes in the body of a frame, and whether the last one is broken.
#[must_use]
pub fn envelopes(body: &[u8]) -> (Vec<Vec<u8>>, bool) {
    let mut envelopes = Envelopes::new(body);
    let whole = envelopes.by_ref().map(<[u8]>::to_vec).collect();
    (whole, envelopes.is_broken())
}

/// The body of a frame with these envelopes.
#[must_use]
pub fn body(envelopes: &[Vec<u8>]) -> Vec<u8> {
    let mut body = Vec::new();
    for envelope in envelopes {
        frame::put_envelope(&envelope.clone().into(), &mut body);
    }
    body
}

/// A whole frame; `None` if there is no such kind.
#[must_use]
pub fn frame(seq: u32, kind: u8, body: &[u8]) -> Option<Vec<u8>> {
    let header = frame::header(body.len(), seq, FrameKind::of(kind)?);
    Some([&header[..], body].concat())
}

/// Packs the frames in `batch` that shrink when compressed.
pub fn pack(batch: &mut Vec<u8>) {
    pack::compress_frames(batch, 1);
}

/// Unpacks the body of a packed frame.
#[must_use]
pub fn unpack(body: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    pack::unpack(body, &mut out).ok().map(|()| out)
}

/// Decodes bytes as each of the messages that resume a session, and returns the successful ones encoded again.
#[must_use]
pub fn resumption_messages(bytes: &[u8]) -> Vec<Vec<u8>> {
    fn again<M: serde::Serialize + serde::de::DeserializeOwned>(bytes: &[u8]) -> Option<Vec<u8>> {
        postcard::to_vec(&wire::decode::<M>(bytes)?).ok()
    }
    let decoders = [again::<Offer>, again::<Request>, again::<Answer>, again::<Receipt>];
    decoders.into_iter().filter_map(|again| again(bytes)).collect()
}

/// What a lane passes on of a new connection's bytes, if they arrive in chunks of at most `step`, and the lane has already
/// received `before` bytes. `None` if their offset leaves a gap.
#[must_use]
pub fn resumed(before: usize, bytes: &[u8], step: usize) -> Option<Vec<u8>> {
    let mut received = Received::default();
    received.take(&vec![0; before]).ok()?;
    received.rewind();
    let mut passed_on = Vec::new();
    for chunk in bytes.chunks(step.max(1)) {
        passed_on.extend(chunk.iter().skip(received.take(chunk).ok()?));
    }
    Some(passed_on)
}

/// The bytes that a lane sends on a new connection, after it has written `bytes`, and the peer has acknowledged these offsets.
#[must_use]
pub fn replayed(bytes: &[u8], acknowledged: &[u64]) -> Vec<u8> {
    let mut retained = Retained::default();
    let (copied, shared) = bytes.split_at(bytes.len() / 2);
    retained.push(copied);
    retained.push_shared(&Arc::new(shared.to_vec().into()), 0..shared.len());
    acknowledged.iter().for_each(|offset| retained.release(*offset));
    retained.rewind();
    let mut replay = Vec::new();
    while !retained.unsent().is_empty() {
        replay.extend(retained.unsent());
        retained.advance(retained.unsent().len());
    }
    replay
}

/// A datagram of the membership: its body with the tag of this cookie.
#[must_use]
pub fn sealed(cookie: &Cookie, body: Vec<u8>) -> Vec<u8> {
    membership::sealed(cookie, body)
}

/// The body of a datagram of the membership.
#[must_use]
pub fn datagram(from: &Fact, message: &Message, updates: &[Update]) -> Vec<u8> {
    let mut body = membership::wire::begin(from, message);
    body.extend(updates.iter().flat_map(membership::wire::encode));
    body
}

/// Decodes the body of a datagram; `None` if it is malformed.
#[must_use]
pub fn datagram_parts(body: &[u8]) -> Option<(Fact, Message, Vec<Update>)> {
    membership::wire::decode(body)
}
