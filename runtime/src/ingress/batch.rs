//! Delivers the envelopes (encoded messages) that arrive from another node to their receivers.
//!
//! A *batch* consists of the envelopes that arrived together on one *lane*, an ordered stream within a session. A *run*
//! is a series of consecutive casts to the same actor. The actor is looked up only once for the whole run.

use bytes::Bytes;

use crate::codec::{Check, context};
use crate::diagnostics::trace;
use crate::drain::following::WorkToken;
use crate::ingress::{ProtocolViolation, SessionIngress};
use crate::remote::answer::WakeBatch;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::decoding::{self, Decoding};
use crate::remote::delivery::EncodedMessage;
use crate::remote::wire::{self, Header};

impl SessionIngress {
    /// Delivers one envelope to its receiver: see [`Batch::deliver_all`].
    ///
    /// # Errors
    /// The same as for [`Batch::deliver_all`].
    pub fn deliver(&self, envelope: &[u8]) -> Result<(), ProtocolViolation> {
        self.batch().deliver_all([envelope])
    }

    /// Like [`SessionIngress::deliver`], but takes ownership of the envelope. A [`Bytes`] argument that makes up most
    /// of the envelope is then not copied, and keeps the whole envelope in memory.
    ///
    /// # Errors
    /// The same as for [`Batch::deliver_all`].
    pub fn deliver_whole(&self, envelope: Vec<u8>) -> Result<(), ProtocolViolation> {
        let envelope = Bytes::from(envelope);
        let _shared = context::share_envelope(envelope.clone());
        self.deliver(&envelope)
    }

    /// Begins a batch of envelopes that arrived together.
    #[must_use]
    pub fn batch(&self) -> Batch<'_> {
        let _decoding = decoding::decoding(self.source());
        Batch { session: self, _decoding, wakes: WakeBatch::new(self.node().timers()) }
    }
}

/// Envelopes that arrived together on one lane.
///
/// Do not hold a batch across an await, because it marks its thread as decoding for this session. Callers whose answers
/// are in the batch are woken no later than when it is dropped.
#[derive(Debug)]
pub struct Batch<'a> {
    session: &'a SessionIngress,
    _decoding: Decoding,
    wakes: WakeBatch<'a>,
}

/// The maximum number of casts that are delivered to one receiver at once. It is large enough to amortize finding the
/// receiver and locking its mailbox, and small enough that the receiver can start working soon.
const RUN_CASTS_MAX: usize = 256;

/// Consecutive casts to the same receiver.
#[derive(Default)]
struct CastRun<'e> {
    /// The receiver's serial (its number on this node).
    to: u64,
    casts: Vec<EncodedMessage<'e>>,
}

impl Batch<'_> {
    /// Delivers envelopes to their receivers. The readers of different lanes may call this concurrently, but each lane
    /// must be delivered in order.
    ///
    /// # Errors
    /// Fails if an envelope cannot be decoded, or refers to something that this session does not know. The envelopes
    /// before it have been delivered. A payload that cannot be decoded is not a protocol violation: only its own message
    /// fails.
    pub fn deliver_all<'e>(
        &mut self,
        envelopes: impl IntoIterator<Item = &'e [u8]>,
    ) -> Result<(), ProtocolViolation> {
        let mut run = CastRun::default();
        // A node that does not trust its peers must check whether each envelope is allowed. The fast paths for casts,
        // calls and replies skip that check, so such a node does not use them.
        let trusts_peers = self.session.node().only_callee().get().is_none();

        let outcome = envelopes.into_iter().try_for_each(|envelope| {
            let (check, envelope) = Check::split(envelope);
            if !trusts_peers {
                return self.deliver_general(check, envelope);
            }
            let Some((to, method, payload)) = wire::split_cast(envelope) else {
                // This envelope must not overtake the casts before it.
                self.deliver_run(&mut run);
                return self.deliver_trusted(check, envelope);
            };

            self.wakes.stop_batching();
            if to != run.to || run.casts.len() >= RUN_CASTS_MAX {
                self.deliver_run(&mut run);
                run.to = to;
            }
            run.casts.push(EncodedMessage { key: self.session.method(method)?, check, payload });
            Ok(())
        });

        // The casts before an invalid envelope are delivered too.
        self.deliver_run(&mut run);
        outcome
    }

    #[inline]
    fn deliver_run(&self, run: &mut CastRun<'_>) {
        if !run.casts.is_empty() {
            let cell = self.session.node().cell(run.to);
            let to = ReceiverKey::of_actor(run.to);
            self.session.on_casts(to, cell.as_ref(), &run.casts);
            run.casts.clear();
        }
    }

    /// Delivers an envelope from a trusted peer, with a fast path for calls and replies. A traced message begins with a
    /// different header, so it is left to `deliver_general`.
    fn deliver_trusted(
        &mut self,
        check: Check<'_>,
        envelope: &[u8],
    ) -> Result<(), ProtocolViolation> {
        match wire::split_frequent(envelope) {
            Some((Header::Call { to, method, call, deadline_ms }, payload)) => {
                self.wakes.stop_batching();
                let message = EncodedMessage { key: self.session.method(method)?, check, payload };
                self.session.on_call(to, message, call, deadline_ms);
            }
            Some((Header::Reply { call }, reply)) if check.0.is_empty() => {
                self.wakes.add(self.session.on_answer(call, Ok(reply)));
            }
            Some(_) | None => self.deliver_general(check, envelope)?,
        }
        Ok(())
    }

    /// Delivers an envelope of any kind, without a fast path.
    #[inline(never)]
    fn deliver_general(
        &mut self,
        check: Check<'_>,
        envelope: &[u8],
    ) -> Result<(), ProtocolViolation> {
        let (header, tail) = split_header(envelope)?;
        let Header::Followed { call, time_left, is_cast_to_pid } = header else {
            return self.dispatch(header, check, tail);
        };

        // `Followed` wraps a message whose work a draining node waits for. The token tracks when that work is done.
        let (check, envelope) = Check::split(tail);
        let (header, tail) = split_header(envelope)?;
        // If a trace context comes first, `dispatch` checks the header behind it.
        if !header.runs_user_code() && header.trace_context().is_none() {
            return Err(ProtocolViolation(
                "received a request to follow a message that does not invoke a method".to_owned(),
            ));
        }

        let source = self.session.source();
        let token = source.from.accept_token(source.node, call, time_left, is_cast_to_pid);
        WorkToken::sync_scope(Some(token), || self.dispatch(header, check, tail))
    }

    /// Unwraps a traced message, and passes the message to the session. `tail` holds the bytes after `header`.
    #[inline]
    fn dispatch(
        &mut self,
        header: Header,
        check: Check<'_>,
        tail: &[u8],
    ) -> Result<(), ProtocolViolation> {
        let is_answer = matches!(
            header,
            Header::Reply { .. } | Header::ReplyError { .. } | Header::Spawned { .. }
        );
        if !is_answer {
            self.wakes.stop_batching();
        }

        let Some(trace_context) = header.trace_context() else {
            if !check.0.is_empty() && !header.runs_user_code() {
                return Err(ProtocolViolation(
                    "received a schema fingerprint on a message that does not invoke a method"
                        .to_owned(),
                ));
            }
            return self.session.on_header(header, check, tail, &mut self.wakes);
        };

        // The first header was a trace context, and the message's own header follows it.
        let _traced =
            if trace::is_continued() { Some(trace::deliver(trace_context)) } else { None };
        let (header, tail) = split_header(tail)?;
        if !header.runs_user_code() {
            return Err(ProtocolViolation(
                "received a trace context on a type of message that cannot carry one".to_owned(),
            ));
        }
        self.session.on_header(header, check, tail, &mut self.wakes)
    }
}

fn split_header(envelope: &[u8]) -> Result<(Header, &[u8]), ProtocolViolation> {
    wire::split(envelope).map_err(|error| ProtocolViolation(format!("bad envelope: {error}")))
}
