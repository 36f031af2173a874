//! State that a child keeps across a local restart (`set_local_restart_state`).
//!
//! The supervisor holds the value, so it survives a kill and needs no encoding, whereas a table such as ETS would need
//! another owner and agreed keys. The price is that a state which made a child crash may do so again.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

type SlotValue = Mutex<Option<Box<dyn Any + Send>>>;

/// Holds the value that a child leaves for its next instance. The supervisor owns the slot, and drops it together with
/// the child's spec.
#[derive(Default)]
pub(crate) struct Slot(Arc<SlotValue>);

impl Slot {
    /// Creates the child's handle. It is a weak reference, so that holding the child's pid does not keep the value
    /// alive.
    pub(crate) fn lend(&self) -> LentSlot {
        LentSlot(Arc::downgrade(&self.0))
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Slot")
    }
}

/// The child's handle to its slot. Once the supervisor has dropped the slot, values that are stored through the handle
/// are discarded.
#[derive(Clone, Default)]
pub(crate) struct LentSlot(Weak<SlotValue>);

impl LentSlot {
    /// Stores a value, replacing the previous one.
    pub(crate) fn leave<T: Any + Send>(&self, value: T) {
        if let Some(stored) = self.0.upgrade() {
            let before = stored.lock().replace(Box::new(value));
            // Drop the old value outside the lock, because its `Drop` may run user code.
            drop(before);
        }
    }

    /// Takes the value if it is a `T`. A value of another type stays in the slot.
    pub(crate) fn take<T: Any + Send>(&self) -> Option<T> {
        let slot = self.0.upgrade()?;
        let mut stored = slot.lock();
        match stored.take()?.downcast::<T>() {
            Ok(value) => Some(*value),
            Err(other) => {
                *stored = Some(other);
                None
            }
        }
    }
}

impl fmt::Debug for LentSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LentSlot")
    }
}
