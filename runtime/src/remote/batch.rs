//! Envelopes that arrive together: their common receiver is looked up once.

use bytes::Bytes;

use crate::life::arrival::Cast;
use crate::message::trace;
use crate::remote::answer::Askers;
use crate::remote::decoding::{self, Decoding};
use crate::remote::ingress::{ProtocolViolation, SessionIngress};
use crate::remote::pause::ReceiverKey;
use crate::remote::wire::{self, Check, Header};

impl SessionIngress {
    /// Delivers one envelope to its receiver: see [`Batch::deliver_all`].
    ///
    /// # Errors
    /// As [`Batch::deliver_all`].
    pub fn deliver(&self, envelope: &[u8]) -> Result<(), ProtocolViolation> {
        self.batch().deliver_all([envelope])
    }

    /// As [`SessionIngress::deliver`], for an envelope that the caller gives away. A [`Bytes`] that is most
    /// of the envelope is not copied; it keeps the whole envelope in memory.
    ///
    /// # Errors
    /// As [`Batch::deliver_all`].
    pub fn deliver_whole(&self, envelope: Vec<u8>) -> Result<(), ProtocolViolation> {
        let envelope = Bytes::from(envelope);
        let _keeping = decoding::keeping(envelope.clone());
        self.deliver(&envelope)
    }

    /// Begins a batch of envelopes that arrived together.
    #[must_use]
    pub fn batch(&self) -> Batch<'_> {
        let _decoding = decoding::decoding(self.source());
        Batch { session: self, _decoding, askers: Askers::new(self.node().timers()) }
    }
}

/// Envelopes of one lane that arrived together. Do not keep it over an await: it marks its thread as
/// decoding for this session. Callers whose answers are in the batch are woken by its drop at the latest.
#[derive(Debug)]
pub struct Batch<'a> {
    session: &'a SessionIngress,
    _decoding: Decoding,
    askers: Askers<'a>,
}

/// Limit of casts to one receiver that are handed over at once. Count. Enough to make the cost of finding the
/// receiver and locking its mailbox negligible, few enough that the receiver can begin.
const TOGETHER_MAX: usize = 256;

/// Consecutive casts to the same receiver.
#[derive(Default)]
struct Together<'e> {
    to: u64,
    casts: Vec<Cast<'e>>,
}

impl Batch<'_> {
    /// Delivers envelopes to their receivers. Readers of different lanes may do so at the same time; each
    /// lane has to be delivered in order.
    ///
    /// # Errors
    /// An envelope does not decode, or names something that this session does not know; the envelopes
    /// before it are delivered. A payload that does not decode is no violation: it is answered.
    pub fn deliver_all<'e>(
        &mut self,
        envelopes: impl IntoIterator<Item = &'e [u8]>,
    ) -> Result<(), ProtocolViolation> {
        let mut together = Together::default();
        let outcome = envelopes.into_iter().try_for_each(|envelope| {
            let (check, envelope) = Check::split(envelope);
            let Some((to, method, payload)) = wire::split_cast(envelope) else {
                self.hand_over(&mut together);
                return self.deliver_one(check, envelope);
            };
            self.askers.part();
            if to != together.to || together.casts.len() >= TOGETHER_MAX {
                self.hand_over(&mut together);
                together.to = to;
            }
            together.casts.push(Cast { key: self.session.method(method)?, check, payload });
            Ok(())
        });
        self.hand_over(&mut together);
        outcome
    }

    fn hand_over(&self, together: &mut Together<'_>) {
        if !together.casts.is_empty() {
            let cell = self.session.node().cell(together.to);
            let to = ReceiverKey::of_actor(together.to);
            self.session.on_casts(to, cell.as_ref(), &together.casts);
            together.casts.clear();
        }
    }

    fn deliver_one(&mut self, check: Check<'_>, envelope: &[u8]) -> Result<(), ProtocolViolation> {
        let (header, tail) = split(envelope)?;
        if !matches!(
            header,
            Header::Reply { .. } | Header::ReplyError { .. } | Header::Spawned { .. }
        ) {
            self.askers.part();
        }
        let Some(context) = header.context() else {
            if !check.0.is_empty() && !header.has_trace() {
                return Err(ProtocolViolation(
                    "received a schema fingerprint on a message that does not invoke a method"
                        .to_owned(),
                ));
            }
            return self.session.on_header(header, check, tail, &mut self.askers);
        };
        let _delivers = trace::is_wanted().then(|| trace::deliver(context));
        let (header, tail) = split(tail)?;
        if !header.has_trace() {
            return Err(ProtocolViolation(
                "received a trace context on a type of message that cannot carry one".to_owned(),
            ));
        }
        self.session.on_header(header, check, tail, &mut self.askers)
    }
}

fn split(envelope: &[u8]) -> Result<(Header, &[u8]), ProtocolViolation> {
    wire::split(envelope).map_err(|error| ProtocolViolation(format!("bad envelope: {error}")))
}
