//! Bounds the stack that one value may use. A stack overflow cannot be caught, and would abort the process.
//!
//! A recursive type, such as a tree, is encoded and decoded level by level on the stack. Encoders count the levels, so that
//! every build accepts the same values. postcard's decoder does not report the depth, but each level reads at least one byte,
//! and the stack in use can be measured at that moment. It thus also reads stored values that exceed the limit on levels.

use std::convert::Infallible;

use postcard::Deserializer;
use postcard::de_flavors::{Flavor, Slice};
use serde::Deserialize;

use super::WireError;

type Result<T, E = WireError> = std::result::Result<T, E>;

/// How many structs, tuples, collections, variants with data and `Some`s may lie within each other in a value that is encoded.
/// This leaves 2 KiB of [`STACK_BYTES_MAX`] for each level, which is enough for ordinary types in a debug build.
pub(super) const LEVELS_MAX: usize = 256;

/// A message with more levels is decoded once before it is sent, since a very wide type may need more stack for each level.
pub(super) const UNCHECKED_LEVELS_MAX: usize = 32;

/// The number of bytes of stack that decoding one value may use. This is half of the smallest common stack, the 1 MiB of
/// the main thread on Windows. Dropping the value needs less.
const STACK_BYTES_MAX: usize = 512 << 10;

/// Decodes a value in postcard, and advances past it.
///
/// # Errors
/// Fails if the bytes do not begin with a `T`.
pub(crate) fn take_fixed<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T> {
    let (value, rest) = take(bytes)?;
    *bytes = rest;
    Ok(value)
}

/// Decodes a value from the start of `bytes`, and returns it with the remaining bytes.
#[inline]
pub(crate) fn take<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8])> {
    let mut deserializer = deserializer(bytes);
    let value = T::deserialize(&mut deserializer)?;
    Ok((value, deserializer.finalize()?))
}

/// Returns a deserializer for `bytes` that enforces the stack limit.
#[inline]
pub(super) fn deserializer(bytes: &[u8]) -> Deserializer<'_, Bounded<'_>> {
    Deserializer::from_flavor(Bounded { bytes: Slice::new(bytes), stack: Stack::here() })
}

/// The stack address at which decoding began.
#[derive(Clone, Copy)]
struct Stack(usize);

impl Stack {
    #[inline]
    fn here() -> Self {
        let here = 0_u8;
        Self(std::ptr::from_ref(&here).addr())
    }

    #[inline]
    fn is_used_up(self) -> bool {
        self.0.abs_diff(Self::here().0) > STACK_BYTES_MAX
    }
}

/// An input that fails with `DeserializeBadEncoding` if the value is nested too deeply.
pub(super) struct Bounded<'a> {
    bytes: Slice<'a>,
    stack: Stack,
}

impl<'a> Flavor<'a> for Bounded<'a> {
    type Remainder = &'a [u8];
    type PopError = WireError;
    type FinalizeError = Infallible;

    #[inline]
    fn pop(&mut self) -> Result<u8> {
        if self.stack.is_used_up() {
            return Err(WireError::DeserializeBadEncoding);
        }
        Ok(self.bytes.pop()?)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.bytes.size_hint()
    }

    #[inline]
    fn try_take_n(&mut self, count: usize) -> Result<&'a [u8]> {
        Ok(self.bytes.try_take_n(count)?)
    }

    #[inline]
    fn finalize(self) -> Result<&'a [u8], Infallible> {
        self.bytes.finalize()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Eq, Deserialize)]
    enum Chain {
        End,
        Link(Box<Self>),
    }

    fn chain(links: usize) -> Result<usize> {
        let bytes = [vec![1; links], vec![0]].concat();
        let (mut chain, rest) = take::<Chain>(&bytes)?;
        assert!(rest.is_empty());
        let mut length = 0;
        while let Chain::Link(next) = chain {
            chain = *next;
            length += 1;
        }
        Ok(length)
    }

    /// Goal: a peer's bytes cannot crash the process, however deeply nested the value that they describe.
    #[test]
    fn value_that_is_nested_too_deeply_is_refused() {
        assert_eq!(chain(100), Ok(100));
        assert_eq!(chain(10_000_000), Err(WireError::DeserializeBadEncoding));
    }

    /// Goal: that also holds on the main thread of Windows, which has 1 MiB of stack.
    #[test]
    fn the_bound_fits_a_stack_of_one_mebibyte() {
        let thread = std::thread::Builder::new().stack_size(1 << 20);
        let decoded = thread.spawn(|| chain(10_000_000)).unwrap().join().unwrap();
        assert_eq!(decoded, Err(WireError::DeserializeBadEncoding));
    }
}
