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
pub(crate) fn with_buffer<T>(mut work: impl FnMut(&mut Envelope) -> T) -> T {
    let reused = BUFFER.try_with(|buffer| {
        let mut buffer = buffer.try_borrow_mut().ok()?;
        buffer.clear();
        let outcome = work(&mut buffer);
        // Memory that the buffer shares with the sender must not be held until the next message.
        buffer.clear();
        Some(outcome)
    });

    match reused {
        Ok(Some(outcome)) => outcome,
        // The buffer is borrowed during a send from within encoding, and is gone while the thread exits.
        Ok(None) | Err(_) => work(&mut Envelope::default()),
    }
}
