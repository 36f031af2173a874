//! Whether a service takes commands, and whether it still owes other nodes its goodbye.
//!
//! ```text
//!   closed ─▶ open ─▶ leaving ─▶ closed
//!              ⇅        ▲
//!           suspended ──┘
//! ```

use std::sync::atomic::{AtomicU8, Ordering};

#[derive(Debug, Clone, Copy)]
pub(super) enum Phase {
    /// The service has not started, or its goodbye is over.
    Closed,
    /// The only phase in which the service takes commands.
    Open,
    /// Commands are refused, but the goodbye has not begun, so the service can become `Open` again.
    Suspended,
    /// The goodbye is under way.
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
