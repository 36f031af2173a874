//! Tells generated code whether a reply is an `Err`, even if its type is an alias. An inherent method wins over that of a trait.

/// The reply of a handler.
#[derive(Debug)]
pub struct Replied<'a, R>(pub &'a R);

/// Applies to the replies that are not a `Result`.
pub trait PlainReply {
    /// Returns `false`.
    fn is_error_reply(&self) -> bool {
        false
    }
}

impl<R> PlainReply for Replied<'_, R> {}

impl<T, E> Replied<'_, Result<T, E>> {
    /// Whether the reply is an `Err`.
    #[must_use]
    pub const fn is_error_reply(&self) -> bool {
        self.0.is_err()
    }
}
