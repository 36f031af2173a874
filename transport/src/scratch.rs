//! The buffer that a message is encoded into before it is appended to a lane. Encoding runs the program's
//! code, which may take long, panic, or send: so the lane's lock is not held meanwhile. The buffer saves an
//! allocation for each message.

use std::cell::RefCell;

use starlings_runtime::Envelope;

thread_local! {
    /// The buffer of this thread. Nothing in it is used by the next message.
    static BUFFER: RefCell<Envelope> = RefCell::default();
}

/// Runs `work` with an empty buffer. `work` may take its content.
#[inline]
pub(crate) fn with_buffer<T>(work: impl FnOnce(&mut Envelope) -> T) -> T {
    BUFFER.with(|buffer| {
        // A send from within encoding finds the buffer borrowed, and gets a new one.
        let Ok(mut buffer) = buffer.try_borrow_mut() else {
            return work(&mut Envelope::default());
        };
        buffer.clear();
        let outcome = work(&mut buffer);
        // Memory that the buffer shares with the sender must not be held until the next message.
        buffer.clear();
        outcome
    })
}
