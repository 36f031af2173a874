//! The locks and atomics of the mailbox, the task pool and the reply slot: those of parking_lot and std, or loom's versions of
//! them when all interleavings are tried (`--cfg starlings_loom`).

#[cfg(not(starlings_loom))]
pub(crate) use std::hint::spin_loop;
#[cfg(not(starlings_loom))]
pub(crate) use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

#[cfg(starlings_loom)]
pub(crate) use loom::hint::spin_loop;
#[cfg(starlings_loom)]
pub(crate) use loom::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
#[cfg(not(starlings_loom))]
pub(crate) use parking_lot::{Mutex, MutexGuard};

/// loom's mutex with the interface of parking_lot's.
///
/// loom does not switch threads while a thread holds a lock and touches no other loom object, so loom's own `try_lock`
/// would nearly always succeed. With `try_lock_can_fail`, the holder of the lock therefore sets a flag, and
/// `try_lock` reads that flag, possibly seeing a stale value. The `try_lock` of any other mutex waits for the lock,
/// because flags multiply the number of interleavings.
#[cfg(starlings_loom)]
pub(crate) struct Mutex<T: ?Sized> {
    pub(crate) try_lock_can_fail: bool,
    is_held: AtomicBool,
    inner: loom::sync::Mutex<T>,
}

#[cfg(starlings_loom)]
impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Self {
        let is_held = AtomicBool::new(false);
        let inner = loom::sync::Mutex::new(value);
        Self { try_lock_can_fail: false, is_held, inner }
    }
}

#[cfg(starlings_loom)]
impl<T: ?Sized> Mutex<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let guard = self.inner.lock().expect("no thread of a loom test panics with the lock held");
        let held_flag = self.try_lock_can_fail.then_some(&self.is_held);
        if let Some(held_flag) = held_flag {
            held_flag.store(true, Ordering::Relaxed);
        }
        MutexGuard { held_flag, guard }
    }

    /// Returns `None` if the flag says that the lock is held. Otherwise takes the lock, and waits if another thread has
    /// taken it in the meantime.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let is_held = self.try_lock_can_fail && self.is_held.load(Ordering::Relaxed);
        (!is_held).then(|| self.lock())
    }
}

#[cfg(starlings_loom)]
pub(crate) struct MutexGuard<'a, T: ?Sized> {
    held_flag: Option<&'a AtomicBool>,
    guard: loom::sync::MutexGuard<'a, T>,
}

#[cfg(starlings_loom)]
impl<T: ?Sized> Drop for MutexGuard<'_, T> {
    fn drop(&mut self) {
        if let Some(held_flag) = self.held_flag {
            held_flag.store(false, Ordering::Relaxed);
        }
    }
}

#[cfg(starlings_loom)]
impl<T: ?Sized> std::ops::Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

#[cfg(starlings_loom)]
impl<T: ?Sized> std::ops::DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

/// Limits the search to interleavings with at most three preemptions, which takes seconds. Use it for models that are too
/// large to explore in full.
#[cfg(all(test, starlings_loom))]
pub(crate) fn bounded_model() -> loom::model::Builder {
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model
}
