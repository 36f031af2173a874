//! Keys as bytes that keep their order. The bytes are frozen: files have them.
//!
//! | key | bytes |
//! |---|---|
//! | unsigned integer | big-endian |
//! | signed integer | the same, with the sign bit flipped |
//! | `bool` | 0 or 1 |
//! | text, bytes | each 0 as `00 ff`, then `00 00` |
//! | array of bytes | as it is |
//! | tuple | its parts in a row |

mod kinds;

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::RangeBounds;

pub use kinds::{key_text, mismatched_prefix};

/// A type that can be used to look up a row: a [`TableKey`], or its borrowed form, such as `str`.
pub trait ToKey {
    /// Appends the key's encoding to `out`. Encodings must sort in the same order as their keys, and none may be a
    /// prefix of another.
    fn append(&self, out: &mut Vec<u8>);

    /// Appends the kinds of its parts, so that a prefix of the wrong type can be reported. `None` stands for bytes that
    /// may begin any key.
    #[doc(hidden)]
    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        kinds.push(None);
    }
}

/// A key type for tables: an integer, `bool`, `String`, `Vec<u8>`, a byte array, or a tuple of up to four of these.
///
/// To use your own type, delegate `append`, `kind` and `take` to one of these types.
pub trait TableKey: ToKey + Sized + Send + 'static {
    /// Returns the name of the key type. A table records this name on its first write, and then rejects other key
    /// types.
    fn kind() -> String;

    /// Decodes a key from the start of `bytes`, and advances `bytes` past it.
    fn take(bytes: &mut &[u8]) -> Option<Self>;
}

/// A key that is a text, or a tuple that begins with one. Rows can be found by the start of that text: see
/// [`Table::starts_with`](crate::Table::starts_with). Implement it for a key type of your own that delegates to `String`.
#[diagnostic::on_unimplemented(
    message = "`starts_with` cannot search keys of type `{Self}`",
    note = "the key type must be `String`, or a tuple whose first element is a `String`; to find tuple keys by their leading elements, use `prefix`"
)]
pub trait TextKey: TableKey {}

impl TextKey for String {}
impl<A: TextKey, B: TableKey> TextKey for (A, B) {}
impl<A: TextKey, B: TableKey, C: TableKey> TextKey for (A, B, C) {}
impl<A: TextKey, B: TableKey, C: TableKey, D: TableKey> TextKey for (A, B, C, D) {}

/// The bytes of a key.
pub fn bytes_of(key: &(impl ToKey + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(32);
    key.append(&mut bytes);
    bytes
}

/// The key that has exactly these bytes.
#[must_use]
pub fn key_of<K: TableKey>(mut bytes: &[u8]) -> Option<K> {
    K::take(&mut bytes).filter(|_| bytes.is_empty())
}

impl<T: ToKey + ?Sized> ToKey for &T {
    fn append(&self, out: &mut Vec<u8>) {
        (**self).append(out);
    }

    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        (**self).append_part_kinds(kinds);
    }
}

macro_rules! integers {
    ($($integer:ty),*) => {$(
        impl ToKey for $integer {
            fn append(&self, out: &mut Vec<u8>) {
                out.extend((*self ^ Self::MIN).to_be_bytes());
            }

            fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
                kinds.push(Some(stringify!($integer)));
            }
        }

        impl TableKey for $integer {
            fn kind() -> String {
                stringify!($integer).to_owned()
            }

            fn take(bytes: &mut &[u8]) -> Option<Self> {
                Some(Self::from_be_bytes(TableKey::take(bytes)?) ^ Self::MIN)
            }
        }
    )*};
}

integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

impl ToKey for bool {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        kinds.push(Some("bool"));
    }
}

impl TableKey for bool {
    fn kind() -> String {
        "bool".to_owned()
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        u8::take(bytes).filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }
}

impl<const N: usize> ToKey for [u8; N] {
    fn append(&self, out: &mut Vec<u8>) {
        out.extend(self);
    }
}

impl<const N: usize> TableKey for [u8; N] {
    fn kind() -> String {
        format!("[u8; {N}]")
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        let (key, rest) = bytes.split_first_chunk()?;
        *bytes = rest;
        Some(*key)
    }
}

impl ToKey for [u8] {
    fn append(&self, out: &mut Vec<u8>) {
        for part in self.split_inclusive(|byte| *byte == 0) {
            out.extend(part);
            out.extend((part.last() == Some(&0)).then_some(0xff));
        }
        out.extend([0, 0]);
    }

    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        kinds.push(Some("bytes"));
    }
}

impl ToKey for Vec<u8> {
    fn append(&self, out: &mut Vec<u8>) {
        self.as_slice().append(out);
    }

    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        self.as_slice().append_part_kinds(kinds);
    }
}

impl TableKey for Vec<u8> {
    fn kind() -> String {
        "bytes".to_owned()
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        let mut key = Self::new();
        loop {
            let (part, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == 0)?);
            key.extend(part);
            *bytes = rest;
            match <[u8; 2]>::take(bytes)? {
                [0, 0] => return Some(key),
                [0, 0xff] => key.push(0),
                _ => return None,
            }
        }
    }
}

impl ToKey for str {
    fn append(&self, out: &mut Vec<u8>) {
        self.as_bytes().append(out);
    }

    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        kinds.push(Some("text"));
    }
}

impl ToKey for String {
    fn append(&self, out: &mut Vec<u8>) {
        self.as_bytes().append(out);
    }

    fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
        self.as_str().append_part_kinds(kinds);
    }
}

impl TableKey for String {
    fn kind() -> String {
        "text".to_owned()
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(Vec::take(bytes)?).ok()
    }
}

macro_rules! tuples {
    ($(($($part:ident $at:tt),*))*) => {$(
        impl<$($part: ToKey),*> ToKey for ($($part,)*) {
            fn append(&self, out: &mut Vec<u8>) {
                $(self.$at.append(out);)*
            }

            fn append_part_kinds(&self, kinds: &mut Vec<Option<&'static str>>) {
                $(self.$at.append_part_kinds(kinds);)*
            }
        }

        impl<$($part: TableKey),*> TableKey for ($($part,)*) {
            fn kind() -> String {
                format!("({})", [$($part::kind()),*].join(", "))
            }

            fn take(bytes: &mut &[u8]) -> Option<Self> {
                Some(($($part::take(bytes)?,)*))
            }
        }
    )*};
}

tuples!((A 0, B 1) (A 0, B 1, C 2) (A 0, B 1, C 2, D 3));

/// The keys from one on, and before another one, if there is an end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Span {
    /// The first.
    pub from: Vec<u8>,
    /// The first that is beyond.
    pub to: Option<Vec<u8>>,
}

impl Span {
    /// Those of a range.
    pub fn of<K: ToKey>(range: &impl RangeBounds<K>) -> Self {
        let from = match range.start_bound() {
            Included(key) => bytes_of(key),
            Excluded(key) => after(bytes_of(key)),
            Unbounded => Vec::new(),
        };
        let to = match range.end_bound() {
            Included(key) => Some(after(bytes_of(key))),
            Excluded(key) => Some(bytes_of(key)),
            Unbounded => None,
        };
        Self { from, to }
    }

    /// Those whose first part is within a range.
    pub fn of_first_parts<K: ToKey>(range: &impl RangeBounds<K>) -> Self {
        let beyond = |key| Self::beginning_with(bytes_of(key)).to;
        let to =
            if let Included(key) = range.end_bound() { beyond(key) } else { Self::of(range).to };
        let from = if let Excluded(key) = range.start_bound() {
            beyond(key)
        } else {
            Some(Self::of(range).from)
        };
        from.map_or_else(
            || Self { from: Vec::new(), to: Some(Vec::new()) },
            |from| Self { from, to },
        )
    }

    /// Those that begin with these bytes.
    #[must_use]
    pub fn beginning_with(from: Vec<u8>) -> Self {
        let mut to = from.clone();
        while to.pop_if(|last| *last == u8::MAX).is_some() {}
        let to = to.pop().map(|last| [to, vec![last + 1]].concat());
        Self { from, to }
    }

    /// Those that begin with a text which starts with this one.
    #[must_use]
    pub fn of_text_start(start: &str) -> Self {
        let mut bytes = bytes_of(start);
        // Without the two bytes that end a text.
        bytes.truncate(bytes.len() - 2);
        Self::beginning_with(bytes)
    }

    /// The same keys, each with these bytes before it.
    #[must_use]
    pub(crate) fn behind(self, prefix: &[u8]) -> Self {
        let to = self.to.map(|to| [prefix, &to].concat());
        Self {
            from: [prefix, &self.from].concat(),
            to: to.or_else(|| Self::beginning_with(prefix.to_vec()).to),
        }
    }

    /// Whether some key is in both spans, provided that neither is empty.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.contains(&other.from) || other.contains(&self.from)
    }

    /// Whether a key is one of them.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        *self.from <= *key && self.to.as_deref().is_none_or(|to| key < to)
    }
}

/// The least bytes that are greater than these.
#[must_use]
pub fn after(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

#[cfg(test)]
mod tests;
