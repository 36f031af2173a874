//! Entry points into this crate's private code for the fuzz targets in `tests/fuzz/`. This module exists only with
//! `--cfg starlings_fuzz`.

pub mod named;

use bytes::Bytes;

use crate::actor::events::MonitorRef;
use crate::codec::envelope::Envelope;
use crate::codec::{self, MethodKey, MethodRef, WireError, context};
use crate::diagnostics::trace::Trace;
use crate::error::run::RunError;
use crate::error::{CallError, SpawnError};
use crate::reason::ExitReason;
use crate::remote::wire::{self, CallRef, Header, RunRequest, SpawnRequest};

/// Splits an envelope into its header and payload. Returns `false` if the bytes are not a valid envelope.
///
/// # Panics
/// If the header changes when it is encoded and decoded again, or the fast path for casts gives a different result.
#[must_use]
pub fn splits(envelope: &[u8]) -> bool {
    let quick = wire::split_cast(envelope);
    let Ok((header, tail)) = wire::split(envelope) else {
        return false;
    };
    let mut again = Vec::new();
    assert!(wire::put(&header, &mut again).is_ok(), "{header:?} is not encoded again");
    again.extend_from_slice(tail);
    assert_eq!(wire::split(&again).ok(), Some((header.clone(), tail)), "encoded again");
    match (quick, &header) {
        (Some((to, method, payload)), _) => {
            assert_eq!((&Header::Cast { to, method }, payload), (&header, tail), "the short way");
        }
        // The fast path leaves ten-byte varints, and encodings that no sender writes, to the general decoder.
        (None, Header::Cast { to, .. }) => {
            assert!(*to > u64::MAX >> 2 || again != envelope, "{to} is left to it too");
        }
        (None, _) => {}
    }
    true
}

/// Decodes arguments from `payload`, letting large ones share its memory. Returns `false` if `payload` does not contain
/// valid arguments.
///
/// # Panics
/// If the arguments differ from those that are decoded by copying, or change when they are encoded and decoded again.
#[must_use]
pub fn takes_arguments(payload: &[u8]) -> bool {
    type Arguments = (Bytes, u16, Bytes);
    fn take(mut rest: &[u8]) -> Result<(Arguments, &[u8]), WireError> {
        let first = codec::take_argument(&mut rest)?;
        let second = codec::take_argument(&mut rest)?;
        let third = codec::take_argument(&mut rest)?;
        Ok(((first, second, third), rest))
    }
    let payload = Bytes::copy_from_slice(payload);
    let copied = take(&payload);
    let shared = context::share_envelope(payload.clone());
    assert_eq!(take(&payload), copied, "a part of the message");
    drop(shared);
    let Ok((arguments, _)) = copied else {
        return false;
    };
    let mut envelope = Envelope::default();
    let encoded = codec::append_argument(&arguments.0, &mut envelope)
        .and_then(|()| codec::append_argument(&arguments.1, &mut envelope))
        .and_then(|()| codec::append_argument(&arguments.2, &mut envelope));
    assert!(encoded.is_ok(), "{arguments:?} are not encoded again");
    assert_eq!(take(&Vec::from(envelope)), Ok((arguments, &[][..])), "encoded again");
    true
}

/// Returns one envelope of each kind. They refer to the actor `to`, its method with the index `place`, and the type
/// `type_name`, whose arguments have the key `args`. `payload` is appended to the envelopes that can have one.
#[must_use]
pub fn envelopes(
    to: u64,
    place: u32,
    (type_name, args): (&str, MethodKey),
    payload: &[u8],
) -> Vec<Vec<u8>> {
    let from = 7;
    let unlink = 1;
    let watcher = to;
    let serial = 9;
    let key = to;
    let call = CallRef(3);
    let monitor = MonitorRef(5);
    let method = MethodRef::Listed(place);
    let name = type_name.to_owned();
    let reason = || ExitReason::error("why");
    let spawn = SpawnRequest {
        call,
        type_name: name.clone(),
        args,
        parent: Some(from),
        link: true,
        monitor: Some(monitor),
        name: Some("named".to_owned()),
        timeout_ms: 5,
        group: Some((None, "group".to_owned())),
    };
    let run = RunRequest { call, name: name.clone(), key: args };
    let back = crate::remote::returns::ReturnAddress {
        router: 1,
        lane: 2,
        accepted_at: crate::remote::returns::Stamp::default(),
    };
    let headers = [
        Header::Cast { to, method },
        Header::Cast { to, method: MethodRef::Keyed(args) },
        Header::CastNamed { to: name.clone(), method },
        Header::Call { to, method, call, deadline_ms: 5000 },
        Header::Reply { call },
        Header::ReplyError { call, error: CallError::NoProc },
        Header::Spawn(Box::new(spawn)),
        Header::Spawned { call, serial },
        Header::SpawnFailed { call, error: SpawnError::Timeout },
        Header::Link { from, to },
        Header::Unlink { from, to, unlink },
        Header::Exit { from, to, reason: reason(), linked: true },
        Header::Stop { to, reason: reason() },
        Header::Kill { to },
        Header::Monitor { watcher: from, monitor, to },
        Header::Demonitor { watcher: from, monitor, to },
        Header::Down { watcher, monitor, from, reason: reason() },
        Header::WhereIs { call, name },
        Header::Drain { to, reason: reason() },
        Header::UnlinkAck { from, to, unlink },
        Header::Run(run),
        Header::RunFailed { call, error: RunError::Overloaded },
        Header::Traced(Trace { trace: 1, span: 2, parent: 3 }),
        Header::Pause { key },
        Header::Resume { key },
        Header::Drained { from: 1, to: 2 },
        Header::Leaving,
        Header::StartsDelayed,
        Header::RoutedCast { to, method: MethodRef::Listed(0), back },
        Header::Returned { back, method: MethodKey([1; 8]) },
        Header::Flush { call },
        Header::Farewell { call },
        Header::Ahead { service: "starlings.groups/default".to_owned() },
        Header::Stopping { has_actors: true },
        Header::Cancel { call },
        Header::HandlerError { call, error: CallError::NoProc },
        Header::ParentExited { call, from: 1, reason: ExitReason::Killed },
        Header::AwaitExit { call, to: 1 },
        Header::AwaitStart { call, to: 1 },
        Header::Places {
            type_name: "fuzz.counter".to_owned(),
            notice: crate::proto::places::PlaceNotice::Offered,
        },
        Header::Evacuation { state: wire::Evacuation(1), call: Some(call) },
        Header::Versions {
            methods: vec![wire::MethodVersion {
                key: MethodKey([1; 8]),
                version: 1,
                definition: vec![0],
            }],
        },
        Header::TracedWide(Trace { trace: 1, span: 2, parent: 3 }.into()),
    ];
    let mut envelopes = Vec::new();
    for header in headers {
        let mut envelope = Vec::new();
        if wire::put(&header, &mut envelope).is_ok() {
            let mut with_payload = envelope.clone();
            with_payload.extend_from_slice(payload);
            let takes_payload = wire::split(&with_payload).is_ok();
            envelopes.push(if takes_payload { with_payload } else { envelope });
        }
    }
    envelopes
}

/// Returns the envelope that requests a remote function call.
#[must_use]
pub fn run_envelope(name: &str, key: MethodKey, args: &[u8]) -> Vec<u8> {
    let request = RunRequest { call: CallRef(9), name: name.to_owned(), key };
    let mut envelope = Vec::new();
    match wire::put(&Header::Run(request), &mut envelope) {
        Ok(()) => envelope.extend_from_slice(args),
        Err(_) => envelope.clear(),
    }
    envelope
}
