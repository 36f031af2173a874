//! Whether a service accepts commands, and whether it has finished leaving.
//!
//! ```text
//!   closed ─▶ open ─▶ leaving ─▶ closed
//!              ⇅        ▲
//!           suspended ──┘
//! ```

use std::sync::atomic::{AtomicU8, Ordering};

#[derive(Debug, Clone, Copy)]
pub(super) enum Phase {
    /// The service has not started, or has finished leaving.
    Closed,
    /// The only phase in which the service accepts commands.
    Open,
    /// Commands are refused, but the service has not started to leave, so it can become `Open` again.
    Suspended,
    /// The service is sending its last changes to other nodes.
    Leaving,
}

/// The current [`Phase`], at first `Closed`.
#[derive(Debug, Default)]
pub(super) struct AtomicPhase(AtomicU8);

impl AtomicPhase {
    pub(super) fn is(&self, phase: Phase) -> bool {
        self.0.load(Ordering::Acquire) == phase as u8
    }

    pub(super) fn set(&self, phase: Phase) {
        self.0.store(phase as u8, Ordering::Release);
    }

    /// Changes the phase if it is `from`, and returns whether it was.
    pub(super) fn change(&self, from: Phase, to: Phase) -> bool {
        self.0.compare_exchange(from as u8, to as u8, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}
