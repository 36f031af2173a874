//! The bytes of envelopes: a postcard header, then the payload as the tail of the frame.
//!
//! Append-only: a new kind of envelope is a new variant at the end. Pids inside headers are serials:
//! the sender's own actors and the receiver's own actors are all that a header names, and the
//! session says which nodes and incarnations these are.

use std::time::Duration;

use postcard::ser_flavors::Flavor;
use serde::{Deserialize, Serialize};

mod arguments;
mod check;
mod copy;
mod encoder;
pub(crate) mod form;
mod method;
pub(crate) mod named;
mod nesting;
mod refused;
mod tails;

pub use arguments::nothing_left;
pub(crate) use arguments::{append_argument, append_checked, take_argument};
pub use check::Check;
pub use copy::append_bytes;
use encoder::Encoder;
pub(crate) use encoder::Notes;
pub use form::{Form, NAMED_FORM, decode_kept, encode_kept};
pub use method::MethodKey;
pub(crate) use method::{MethodId, MethodRef};
pub(crate) use refused::Refused;
pub(crate) use tails::{append_tail, tail_key, take_fixed};
pub use tails::{skip_tails, take_tail};

use crate::actor::info::MonitorRef;
use crate::error::{CallError, SpawnError};
use crate::function::error::RunError;
use crate::message::trace::{Trace, TraceContext};
use crate::panics::catch_panic;
use crate::reason::ExitReason;
use crate::routing::returns::ReturnAddress;

/// Identifies a call or spawn that is waiting for its reply. It is unique on the node that made the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CallRef(pub u64);

/// The first part of every envelope.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Header {
    /// Tail: the encoded arguments.
    Cast {
        to: u64,
        method: MethodRef,
    },
    /// Tail: the encoded arguments. To whoever holds a local name there.
    CastNamed {
        to: String,
        method: MethodRef,
    },
    /// Tail: the encoded arguments.
    Call {
        to: u64,
        method: MethodRef,
        call: CallRef,
        deadline_ms: u32,
    },
    /// Tail: the encoded reply.
    Reply {
        call: CallRef,
    },
    ReplyError {
        call: CallRef,
        error: CallError,
    },
    /// Tail: the encoded arguments.
    /// Boxed, as all envelopes else would be moved about at its size.
    Spawn(Box<SpawnRequest>),
    Spawned {
        call: CallRef,
        serial: u64,
    },
    SpawnFailed {
        call: CallRef,
        error: SpawnError,
    },
    Link {
        from: u64,
        to: u64,
    },
    Unlink {
        from: u64,
        to: u64,
        unlink: u64,
    },
    Exit {
        from: u64,
        to: u64,
        reason: ExitReason,
        linked: bool,
    },
    Stop {
        to: u64,
        reason: ExitReason,
    },
    Kill {
        to: u64,
    },
    Monitor {
        watcher: u64,
        monitor: MonitorRef,
        to: u64,
    },
    Demonitor {
        watcher: u64,
        monitor: MonitorRef,
        to: u64,
    },
    Down {
        watcher: u64,
        monitor: MonitorRef,
        from: u64,
        reason: ExitReason,
    },
    /// Asks for the serial behind a local name; the tail of the reply is an `Option<u64>`.
    WhereIs {
        call: CallRef,
        name: String,
    },
    Drain {
        to: u64,
        reason: ExitReason,
    },
    UnlinkAck {
        from: u64,
        to: u64,
        unlink: u64,
    },
    /// Tail: the encoded arguments. The output comes as a `Reply`.
    Run(RunRequest),
    RunFailed {
        call: CallRef,
        error: RunError,
    },
    /// Tail: another envelope, which belongs to this trace: see [`Header::has_trace`].
    Traced(Trace),
    /// The mailbox behind this lane key is full: nothing more for it until it is resumed.
    Pause {
        key: u64,
    },
    Resume {
        key: u64,
    },
    /// As `Traced`, with a trace id of more than 64 bits. Only for peers that take it: see `node/types.rs`.
    TracedWide(TraceContext),
    /// An actor is drained; to its parent. Only for peers that take it.
    Drained {
        from: u64,
        to: u64,
    },
    /// The sending node drains, and will shut down. Only for peers that take it.
    Leaving,
    /// Tail: a [`Check`] as bytes, then the envelope that it belongs to. Only for peers that take it. It is written
    /// and read by [`Check::put`] and [`Check::split`].
    Checked,
    /// Like `Cast`, but comes back as `Returned` if the mailbox is closed. This header and the next four are only for
    /// peers that return casts: see `routing/returns.rs`.
    RoutedCast {
        to: u64,
        method: MethodRef,
        back: ReturnAddress,
    },
    /// Tail: the encoded arguments of a `RoutedCast`.
    Returned {
        back: ReturnAddress,
        method: MethodKey,
    },
    /// Asks for an empty `Reply`, behind all casts that were returned so far.
    Flush {
        call: CallRef,
    },
    /// The sending node is about to close the session. The empty `Reply` says that no `RoutedCast` is in flight to it.
    Farewell {
        call: CallRef,
    },
    /// The sending node shuts down. It sends this again when the actors of its program have stopped.
    Stopping {
        has_actors: bool,
    },
}

impl Header {
    /// The trace of the envelope behind this header, if the header is one of those.
    pub(crate) fn context(&self) -> Option<TraceContext> {
        if let Self::Traced(trace) = self {
            return Some((*trace).into());
        }
        if let Self::TracedWide(context) = self { Some(*context) } else { None }
    }

    /// Whether user code runs because of it, which may belong to a trace and have a check.
    pub(crate) fn has_trace(&self) -> bool {
        matches!(
            self,
            Self::Cast { .. }
                | Self::CastNamed { .. }
                | Self::RoutedCast { .. }
                | Self::Call { .. }
                | Self::Spawn(_)
                | Self::Run(_)
        )
    }
}

/// Which function is to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunRequest {
    pub(crate) call: CallRef,
    pub(crate) name: String,
    /// Fingerprint of the schemas of arguments and output; a mismatch is `BadArguments`.
    pub(crate) key: MethodKey,
}

/// What a remote spawn asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SpawnRequest {
    pub(crate) call: CallRef,
    pub(crate) type_name: String,
    /// Fingerprint of the arguments' schema; a mismatch is `BadArguments`.
    pub(crate) args: MethodKey,
    /// The asking actor, if one asks.
    pub(crate) parent: Option<u64>,
    pub(crate) link: bool,
    pub(crate) monitor: Option<MonitorRef>,
    pub(crate) name: Option<String>,
    pub(crate) timeout_ms: u32,
    /// Scope, unless it is the default one, and group.
    pub(crate) group: Option<(Option<String>, String)>,
}

/// Appends `header` to `out`.
pub(crate) fn put(header: &Header, out: &mut Vec<u8>) -> Result<(), postcard::Error> {
    // The most frequent ones go without the general encoder.
    if let Header::Cast { to, method: MethodRef::Listed(place) } = header {
        out.push(CAST);
        put_varint(*to, out);
        put_varint(u64::from(*place) + 1, out);
    } else if let Header::Call { to, method: MethodRef::Listed(place), call, deadline_ms } = header
    {
        out.push(CALL);
        put_varint(*to, out);
        put_varint(u64::from(*place) + 1, out);
        put_varint(call.0, out);
        put_varint(u64::from(*deadline_ms), out);
    } else if let Header::Reply { call } = header {
        out.push(REPLY);
        put_varint(call.0, out);
    } else {
        append(header, out)?;
    }
    Ok(())
}

/// The first bytes of the most frequent ones.
const CAST: u8 = 0;
const CALL: u8 = 2;
const REPLY: u8 = 3;

/// Appends a number as postcard does: seven bits a byte, the least first.
fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while let Some(rest) = Some(number >> 7).filter(|rest| *rest > 0) {
        out.push(number.to_le_bytes()[0] | 0x80);
        number = rest;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Takes a number as postcard does; `None` for what ends too early or is too long.
fn take_varint(mut bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut number: u64 = 0;
    for shift in (0..63).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        bytes = rest;
        if byte & 0x80 == 0 {
            return Some((number, rest));
        }
    }
    None
}

/// Splits an envelope into its header and tail. Every byte of an envelope without a payload must be
/// consumed.
pub(crate) fn split(envelope: &[u8]) -> Result<(Header, &[u8]), postcard::Error> {
    if let Some(split) = split_frequent(envelope) {
        return Ok(split);
    }
    let (header, tail) = postcard::take_from_bytes::<Header>(envelope)?;
    let has_payload = matches!(
        header,
        Header::Cast { .. }
            | Header::CastNamed { .. }
            | Header::RoutedCast { .. }
            | Header::Returned { .. }
            | Header::Call { .. }
            | Header::Reply { .. }
            | Header::Spawn(_)
            | Header::Traced(_)
            | Header::TracedWide(_)
            | Header::Run(_)
    );
    if has_payload || tail.is_empty() {
        Ok((header, tail))
    } else {
        Err(postcard::Error::DeserializeBadEncoding)
    }
}

/// Takes the time that an envelope has waited off its deadline, if it is a call.
pub(crate) fn shorten_call(envelope: &mut Vec<u8>, waited: Duration) {
    let (_, unchecked) = Check::split(envelope);
    let traced = split(unchecked).ok().filter(|(header, _)| header.context().is_some());
    let inner = traced.map_or(unchecked, |(_, tail)| tail);
    let Ok((Header::Call { to, method, call, deadline_ms }, tail)) = split(inner) else { return };
    let place = envelope.len() - inner.len()..envelope.len() - tail.len();
    let waited_ms = u32::try_from(waited.as_millis()).unwrap_or(u32::MAX);
    let (deadline_ms, mut header) = (deadline_ms.saturating_sub(waited_ms), Vec::new());
    if put(&Header::Call { to, method, call, deadline_ms }, &mut header).is_ok() {
        envelope.splice(place, header);
    }
}

/// Splits the envelope of a cast, the most frequent one, without the general decoder; `None` if it is
/// another one, or none at all.
pub(crate) fn split_cast(envelope: &[u8]) -> Option<(u64, MethodRef, &[u8])> {
    let (&CAST, rest) = envelope.split_first()? else {
        return None;
    };
    let (to, rest) = take_varint(rest)?;
    let (method, rest) = take_varint(rest)?;
    match u32::try_from(method).ok()?.checked_sub(1) {
        Some(place) => Some((to, MethodRef::Listed(place), rest)),
        None => {
            let (key, payload) = rest.split_first_chunk()?;
            Some((to, MethodRef::Keyed(MethodKey(*key)), payload))
        }
    }
}

/// The same for calls and replies.
fn split_frequent(envelope: &[u8]) -> Option<(Header, &[u8])> {
    let (kind, rest) = envelope.split_first()?;
    let (first, rest) = take_varint(rest)?;
    match *kind {
        CALL => {
            let (method, rest) = take_varint(rest)?;
            let place = u32::try_from(method).ok()?.checked_sub(1)?;
            let (call, rest) = take_varint(rest)?;
            let (deadline_ms, rest) = take_varint(rest)?;
            let deadline_ms = u32::try_from(deadline_ms).ok()?;
            let (method, call) = (MethodRef::Listed(place), CallRef(call));
            Some((Header::Call { to: first, method, call, deadline_ms }, rest))
        }
        REPLY => Some((Header::Reply { call: CallRef(first) }, rest)),
        _ => None,
    }
}

/// Encodes a value, and appends it to `out`.
///
/// # Errors
/// Fails if the value cannot be serialized. `out` may then contain part of it.
pub fn append<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), postcard::Error> {
    Ok(append_noting(value, out, ())?)
}

/// The same, and notes what the value is made of.
#[inline]
pub(crate) fn append_noting<T: Serialize + ?Sized, N: Notes>(
    value: &T,
    out: &mut Vec<u8>,
    notes: N,
) -> Result<(), Refused> {
    value.serialize(&mut Encoder { to: postcard::Serializer { output: Append(out) }, notes })
}

/// Decodes a value that must take up all of `bytes`.
///
/// # Errors
/// Fails if the bytes are not a `T`, if bytes are left over, or if the value is nested so deeply that decoding it takes
/// 512 KiB of stack.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, postcard::Error> {
    let (value, rest) = nesting::take(bytes)?;
    nothing_left(rest)?;
    Ok(value)
}

/// Has a value of the program's encoded. A panic in that is an error too: who waits for what was to be sent
/// would wait for ever.
#[inline]
pub(crate) fn encoded(
    encode: impl FnOnce() -> Result<(), postcard::Error>,
) -> Result<(), postcard::Error> {
    catch_panic(encode).unwrap_or_else(|reason| {
        tracing::warn!(%reason, "cannot encode a value: its `Serialize` panicked");
        Err(postcard::Error::SerdeSerCustom)
    })
}

struct Append<'a>(&'a mut Vec<u8>);

impl Flavor for Append<'_> {
    type Output = ();

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        append_bytes(bytes, self.0);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
