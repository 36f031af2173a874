//! Storage for what few actors have, so that the others neither hold nor drop it.

use std::mem::ManuallyDrop;
use std::ops::{Deref, DerefMut};

use crate::reason::ExitReason;

/// A type whose default value is a constant.
pub(crate) trait Unset: Default + 'static {
    /// Equal to `Self::default()`.
    const UNSET: &'static Self;
}

/// A box that is allocated when its value is first borrowed mutably. Until then, it holds the default value.
#[derive(Debug, Clone, Default)]
pub(crate) struct LazyBox<T>(Outlined<Box<T>>);

impl<T> LazyBox<T> {
    /// Borrows the value mutably if it is allocated.
    #[inline]
    pub(crate) fn if_allocated(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    #[inline]
    pub(crate) fn is_allocated(&self) -> bool {
        self.0.is_some()
    }
}

impl<T: Unset> LazyBox<T> {
    /// Borrows the value mutably, and allocates it first if necessary.
    #[inline]
    pub(crate) fn get_or_allocate(&mut self) -> &mut T {
        self
    }
}

impl<T> From<T> for LazyBox<T> {
    fn from(value: T) -> Self {
        Self(Some(Box::new(value)).into())
    }
}

impl<T: Unset> Deref for LazyBox<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::UNSET)
    }
}

impl<T: Unset> DerefMut for LazyBox<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}

/// An [`ExitReason`] in a third of its size. The usual reasons need no allocation.
#[derive(Debug)]
pub(crate) enum SmallReason {
    Usual(&'static ExitReason),
    Other(Box<ExitReason>),
}

impl From<ExitReason> for SmallReason {
    #[inline]
    fn from(reason: ExitReason) -> Self {
        Self::Usual(match reason {
            ExitReason::Normal => const { &ExitReason::Normal },
            ExitReason::Shutdown => const { &ExitReason::Shutdown },
            ExitReason::Killed => const { &ExitReason::Killed },
            ExitReason::NoProc
            | ExitReason::NoConnection
            | ExitReason::Panic(_)
            | ExitReason::Error(_)
            | ExitReason::Custom { .. } => return Self::Other(Box::new(reason)),
        })
    }
}

impl Deref for SmallReason {
    type Target = ExitReason;

    #[inline]
    fn deref(&self) -> &ExitReason {
        match self {
            Self::Usual(reason) => reason,
            Self::Other(reason) => reason,
        }
    }
}

impl SmallReason {
    #[inline]
    pub(crate) fn to_reason(&self) -> ExitReason {
        (**self).clone()
    }
}

/// An `Option` whose content is dropped by one function.
///
/// In a release build, rustc copies the drop glue of a type, and that of all its fields, into each codegen unit that drops
/// it. This wrapper ends that recursion: its own glue is a test and a call.
#[derive(Debug, Clone)]
pub(crate) struct Outlined<T>(ManuallyDrop<Option<T>>);

impl<T> Outlined<T> {
    pub(crate) const NONE: Self = Self(ManuallyDrop::new(None));

    #[inline(never)]
    fn clear(&mut self) {
        *self.0 = None;
    }
}

impl<T> Drop for Outlined<T> {
    #[inline]
    fn drop(&mut self) {
        if self.0.is_some() {
            self.clear();
        }
    }
}

impl<T> Default for Outlined<T> {
    #[inline]
    fn default() -> Self {
        Self::NONE
    }
}

impl<T> From<Option<T>> for Outlined<T> {
    #[inline]
    fn from(value: Option<T>) -> Self {
        Self(ManuallyDrop::new(value))
    }
}

impl<T> Deref for Outlined<T> {
    type Target = Option<T>;

    #[inline]
    fn deref(&self) -> &Option<T> {
        &self.0
    }
}

impl<T> DerefMut for Outlined<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Option<T> {
        &mut self.0
    }
}
