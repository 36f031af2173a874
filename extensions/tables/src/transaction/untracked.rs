//! Refuses reads that bypass the `Tx` of a running closure. No commit would check them for conflicts, so updates would be lost.
//!
//! A closure is synchronous, so every read on its thread is its own until it returns.

use std::cell::Cell;

use crate::error::TableError;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Closure {
    None,
    Running,
    /// It is still running, and one of its reads was refused.
    Refused,
}

thread_local! {
    static CLOSURE: Cell<Closure> = const { Cell::new(Closure::None) };
}

/// Exists while this thread runs the closure of a transaction.
pub(super) struct RunningClosure {
    outer: Closure,
}

impl RunningClosure {
    pub(super) fn begin() -> Self {
        Self { outer: CLOSURE.replace(Closure::Running) }
    }

    /// Fails if a read was refused, because the closure may have taken that error for a missing row.
    pub(super) fn finish(self) -> Result<(), TableError> {
        let is_refused = CLOSURE.get() == Closure::Refused;
        drop(self);
        if is_refused { Err(TableError::UntrackedRead) } else { Ok(()) }
    }
}

impl Drop for RunningClosure {
    fn drop(&mut self) {
        CLOSURE.set(self.outer);
    }
}

/// Fails within the closure of a transaction. Each of the program's reads that has no `Tx` calls this.
#[inline]
pub(crate) fn check_outside_transaction() -> Result<(), TableError> {
    if CLOSURE.get() == Closure::None {
        return Ok(());
    }
    CLOSURE.set(Closure::Refused);
    Err(TableError::UntrackedRead)
}
