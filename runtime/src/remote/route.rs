//! The current route of envelopes to another node: over the session, or into a buffer for the next one.
//!
//! ```text
//!            something is sent                    session up: what is kept goes first
//!     down ───────────────────▶ connecting, keeps ──────────────────────────▶ up
//!      ▲                              ▲ ended by agreement: dials                │ ▲
//!      │                              │                     refused with `Idle`  ▼ │ resumed
//!      └──── lost, or nothing kept ───┴─────────────────────────────────── holding, keeps
//! ```
//!
//! A session that is being closed because it is idle takes nothing (`OutletError::Idle`). What is sent
//! meanwhile is kept. It goes over the same session if that stays open after all, or over the next one.

use std::sync::Arc;

use arc_swap::{ArcSwapOption, Guard};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::CastError;
use crate::node::types::PeerSchemas;
use crate::reason::DownReason;
use crate::remote::carrier::{LaneKey, Outlet, OutletError, Urgency};
use crate::remote::envelope::Envelope;
use crate::remote::wire::{append_bytes, shorten_call};

/// Limit of envelopes kept for a node while no session takes them. Count. Further ones are refused with
/// `Overloaded`, unless they are signals or answers.
const KEPT_ENVELOPES_MAX: usize = 4096;

/// Limit of bytes kept for a node, with the same effect; a single envelope may be larger. 1 MiB.
const KEPT_BYTES_SOFT: usize = 1 << 20;

/// Limit of bytes of signals and answers, which may not be refused, kept for a node. Half of the hard limit of
/// a lane, which has to take them all at once. Beyond it, a session that is about to close as idle ends
/// with `Overflow`; if there is none, the next session does.
const KEPT_BYTES_HARD: usize = 32 << 20;

/// Largest envelope that is kept. Bytes. Each transport has to make sure that its sessions take as much, or
/// more.
pub const KEPT_ENVELOPE_BYTES_MAX: usize = 128 << 20;

/// A session that is up.
pub(crate) struct Session {
    pub(crate) outlet: Arc<dyn Outlet>,
    pub(crate) schemas: PeerSchemas,
    /// The epoch of its peer when it was set up.
    pub(super) epoch: u64,
}

impl Session {
    pub(crate) fn new(outlet: Arc<dyn Outlet>, schemas: PeerSchemas) -> Self {
        Self { outlet, schemas, epoch: 0 }
    }
}

/// The current route, and the part of it that each sender needs.
#[derive(Default)]
pub(super) struct CurrentRoute {
    route: Mutex<Route>,
    /// The open session, for senders: a lock and a reference count for each send would be a tenth of the
    /// cost of a small cast.
    open: ArcSwapOption<Session>,
}

impl CurrentRoute {
    /// The session that takes envelopes, as far as is known.
    #[inline]
    pub(super) fn open(&self) -> Guard<Option<Arc<Session>>> {
        self.open.load()
    }

    /// The current session, whether or not it takes envelopes.
    pub(super) fn session(&self) -> Option<Arc<Session>> {
        self.route.lock().session().cloned()
    }

    /// Changes the route. A sender may still use the session that was open before: its outlet then refuses.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Route) -> T) -> T {
        let mut route = self.route.lock();
        let outcome = change(&mut route);
        // Under the lock: kept envelopes go before anything that is sent over the session opened here.
        self.open.store(route.open().cloned());
        outcome
    }
}

/// How an envelope is sent.
#[derive(Clone, Copy)]
pub(super) struct SendOptions {
    pub(super) lane: LaneKey,
    pub(super) urgency: Urgency,
    /// Whether a session is established for it if there is none.
    pub(super) dials: bool,
    /// Whether it makes sense in the next session, too. An answer does not: its request failed with the
    /// session that carried it.
    pub(super) outlives: bool,
}

impl SendOptions {
    /// For a message of an actor or a task, which may be refused.
    #[inline]
    pub(super) fn message() -> Self {
        Self::message_by(LaneKey::of_sender())
    }

    /// The same, with the key of its lane.
    #[inline]
    pub(super) const fn message_by(lane: LaneKey) -> Self {
        Self { lane, urgency: Urgency::Refusable, dials: true, outlives: true }
    }

    /// Whether it is a signal that may make a link or a monitor. A session that is ending takes it: the bond ends with
    /// the session, after the services of this node have learned of the loss. Other such signals have no answer.
    pub(super) fn makes_bond(self) -> bool {
        self.dials && self.urgency == Urgency::Forced
    }
}

/// Where envelopes to a peer go.
#[derive(Default)]
pub(super) enum Route {
    #[default]
    Down,
    /// Keeps envelopes for the session that this dial establishes.
    Connecting(u64, Kept),
    Up(Arc<Session>),
    /// Keeps envelopes, as the session may be about to close because it is idle.
    Holding(Arc<Session>, Kept),
}

/// Envelopes that wait for a session, in order.
#[derive(Default)]
pub(super) struct Kept {
    /// Each with the time since which it waits.
    envelopes: Vec<(SendOptions, Vec<u8>, Instant)>,
    bytes: usize,
    /// The bytes of signals and answers among them.
    forced_bytes: usize,
    /// Whether a signal or an answer was refused for want of room.
    has_gap: bool,
}

impl Kept {
    fn is_empty(&self) -> bool {
        self.envelopes.is_empty()
    }

    /// Whether a session has to be established for them.
    pub(super) fn dials(&self) -> bool {
        self.envelopes.iter().any(|(options, ..)| options.dials)
    }

    /// Keeps one more envelope.
    pub(super) fn keep(
        &mut self,
        options: SendOptions,
        envelope: Vec<u8>,
    ) -> Result<(), CastError> {
        let bytes = envelope.len();
        if bytes > KEPT_ENVELOPE_BYTES_MAX {
            let bytes_max = KEPT_ENVELOPE_BYTES_MAX;
            return Err(CastError::TooLarge { bytes, bytes_max });
        }
        let is_full = match options.urgency {
            Urgency::Refusable => {
                self.envelopes.len() >= KEPT_ENVELOPES_MAX || self.bytes + bytes > KEPT_BYTES_SOFT
            }
            Urgency::Forced => self.forced_bytes + bytes > KEPT_BYTES_HARD,
        };
        if is_full && !self.envelopes.is_empty() {
            self.has_gap |= options.urgency == Urgency::Forced;
            return Err(CastError::Overloaded);
        }
        self.put(options, envelope);
        Ok(())
    }

    fn put(&mut self, options: SendOptions, envelope: Vec<u8>) {
        self.bytes += envelope.len();
        if options.urgency == Urgency::Forced {
            self.forced_bytes += envelope.len();
        }
        self.envelopes.push((options, envelope, Instant::now()));
    }

    /// Sends all envelopes in order. Returns those that are left if the outlet takes no more.
    pub(super) fn flush(self, outlet: &dyn Outlet, schemas: &PeerSchemas) -> Option<Self> {
        if self.has_gap {
            // The refused signal may have revoked one that is kept.
            outlet.close(DownReason::Overflow);
            return None;
        }
        let mut left = Self::default();
        for (options, mut envelope, since) in self.envelopes {
            shorten_call(&mut envelope, since.elapsed());
            let sent = match left.is_empty() {
                true => outlet.send(
                    options.lane,
                    Urgency::Forced,
                    &mut copied(schemas.adapt(&envelope)),
                ),
                false => Err(OutletError::Idle),
            };
            match sent {
                Ok(()) => {}
                Err(OutletError::Idle) => left.put(options, envelope),
                // Everything that depends on the session fails with it.
                Err(OutletError::Closed) => return None,
                Err(
                    OutletError::Overloaded | OutletError::TooLarge { .. } | OutletError::Encode(_),
                ) => {
                    // The remaining envelopes would follow a gap.
                    outlet.close(DownReason::Overflow);
                    return None;
                }
            }
        }
        (!left.is_empty()).then_some(left)
    }
}

/// Writes an envelope that is already encoded.
pub(crate) fn copied(
    envelope: &[u8],
) -> impl FnMut(&mut Envelope) -> Result<(), postcard::Error> + '_ {
    |out| {
        append_bytes(envelope, out.end());
        Ok(())
    }
}

impl Route {
    /// The current session, whether or not it takes envelopes.
    fn session(&self) -> Option<&Arc<Session>> {
        match self {
            Self::Up(session) | Self::Holding(session, _) => Some(session),
            Self::Down | Self::Connecting(..) => None,
        }
    }

    /// The session that takes envelopes, as far as is known.
    fn open(&self) -> Option<&Arc<Session>> {
        match self {
            Self::Up(session) => Some(session),
            Self::Holding(..) | Self::Down | Self::Connecting(..) => None,
        }
    }

    /// Keeps one more envelope; `None` if this route keeps none.
    pub(super) fn keep(
        &mut self,
        options: SendOptions,
        envelope: Vec<u8>,
    ) -> Option<Result<(), CastError>> {
        match self {
            Self::Connecting(_, kept) => Some(kept.keep(options, envelope)),
            Self::Holding(session, kept) => {
                let outcome = kept.keep(options, envelope);
                if options.urgency == Urgency::Forced && outcome == Err(CastError::Overloaded) {
                    // The session may stay open after all, and neither side would notice the missing
                    // envelope.
                    session.outlet.close(DownReason::Overflow);
                }
                Some(outcome)
            }
            Self::Down | Self::Up(_) => None,
        }
    }

    /// Takes the route, and leaves `Down`.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Down)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::OnceLock;

    use super::*;
    use crate::node::types::Schemas;
    use crate::remote::carrier::BoxFuture;

    /// The reason that it was closed for, if it was.
    #[derive(Debug, Default)]
    struct Closed(OnceLock<DownReason>);

    impl Outlet for Closed {
        fn send(
            &self,
            _: LaneKey,
            _: Urgency,
            _: &mut dyn FnMut(&mut Envelope) -> Result<(), postcard::Error>,
        ) -> Result<(), OutletError> {
            self.0.get().map_or(Ok(()), |_| Err(OutletError::Closed))
        }

        fn ready(self: Arc<Self>, _: LaneKey) -> BoxFuture<'static, ()> {
            Box::pin(std::future::ready(()))
        }

        fn close(&self, reason: DownReason) {
            let _ = self.0.set(reason);
        }
    }

    fn options(urgency: Urgency) -> SendOptions {
        SendOptions { lane: LaneKey(1), urgency, dials: true, outlives: true }
    }

    /// Goal: when there is no room for a signal, both ends see it as the end of the session.
    #[test]
    fn session_ends_if_not_all_was_kept_for_it() {
        for has_room in [true, false] {
            let (mut kept, outlet) = (Kept::default(), Closed::default());
            let mut keep = |bytes| kept.keep(options(Urgency::Forced), vec![0; bytes]);
            assert_eq!(keep(KEPT_BYTES_HARD - 1), Ok(()));
            assert_eq!(keep(if has_room { 1 } else { 2 }).is_ok(), has_room);
            assert!(kept.flush(&outlet, &PeerSchemas::new(Schemas::default(), None)).is_none());
            assert_eq!(outlet.0.get(), (!has_room).then_some(&DownReason::Overflow));
        }
    }

    /// Goal: signals that wait behind a long message do not end the session. The long message is kept
    /// because it is the first one.
    #[test]
    fn signal_is_kept_behind_a_long_message() {
        let mut kept = Kept::default();
        let mut keep = |urgency, bytes| kept.keep(options(urgency), vec![0; bytes]);
        assert_eq!(keep(Urgency::Refusable, KEPT_BYTES_HARD + 1), Ok(()));
        assert_eq!(keep(Urgency::Refusable, 1), Err(CastError::Overloaded));
        assert_eq!(keep(Urgency::Forced, KEPT_BYTES_HARD), Ok(()));
        assert_eq!(keep(Urgency::Forced, 1), Err(CastError::Overloaded));
        assert!(kept.has_gap);
    }
}
