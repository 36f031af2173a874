//! Storage for what few actors have, so that the others neither hold nor drop it.

use std::ops::{Deref, DerefMut};

use crate::reason::ExitReason;

/// A type whose default value is a constant.
pub(crate) trait Unset: Default + 'static {
    /// Equal to `Self::default()`.
    const UNSET: &'static Self;
}

/// A box that is allocated when its value is first borrowed mutably. Until then, it holds the default value.
#[derive(Debug, Clone, Default)]
pub(crate) struct LazyBox<T>(Option<Box<T>>);

impl<T> LazyBox<T> {
    /// Borrows the value mutably if it is allocated.
    #[inline]
    pub(crate) fn if_set(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }

    #[inline]
    pub(crate) const fn is_set(&self) -> bool {
        self.0.is_some()
    }
}

impl<T> From<T> for LazyBox<T> {
    fn from(value: T) -> Self {
        Self(Some(Box::new(value)))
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
