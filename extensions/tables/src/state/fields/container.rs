//! Takes one level of a MessagePack value apart, and puts it together again.

use bytes::Bytes;
use starlings_runtime::internal::durable::take_named;
use starlings_runtime::internal::services::{NAMED_FORM, decode_kept};

/// An array, or a map whose keys are strings.
#[derive(Clone, Default)]
pub(super) struct Container {
    pub(super) is_array: bool,
    pub(super) entries: Vec<Entry>,
}

#[derive(Clone)]
pub(super) struct Entry {
    /// In an array, the index.
    pub(super) name: String,
    pub(super) value: Bytes,
}

impl Entry {
    /// Returns this entry with a MessagePack extension as its value, which a type can ignore but not read.
    pub(super) fn unreadable(&self) -> Self {
        Self { name: self.name.clone(), value: Bytes::from_static(&[0xd4, 0x7f, 0]) }
    }

    /// Returns a copy that does not keep the whole state in memory.
    pub(super) fn detached(&self) -> Self {
        Self { name: self.name.clone(), value: Bytes::copy_from_slice(&self.value) }
    }

    pub(super) fn is_nil(&self) -> bool {
        *self.value == [0xc0]
    }
}

impl Container {
    /// Returns `None` if the bytes are another kind of value.
    pub(super) fn parse(bytes: &Bytes) -> Option<Self> {
        let (is_array, head_bytes) = match bytes.first()? {
            0x80..=0x8f => (false, 1),
            0xde => (false, 3),
            0xdf => (false, 5),
            0x90..=0x9f => (true, 1),
            0xdc => (true, 3),
            0xdd => (true, 5),
            _ => return None,
        };

        let mut rest = bytes.get(head_bytes..)?;
        let mut entries = Vec::new();
        while !rest.is_empty() {
            let name = if is_array {
                entries.len().to_string()
            } else {
                decode_kept(take_named(&mut rest)?, NAMED_FORM).ok()?
            };
            entries.push(Entry { name, value: bytes.slice_ref(take_named(&mut rest)?) });
        }
        Some(Self { is_array, entries })
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let (fixed, wide) = if self.is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
        match u8::try_from(self.entries.len()) {
            Ok(len @ ..16) => out.push(fixed | len),
            _ => put_wide_head(wide, self.entries.len(), &mut out),
        }

        for Entry { name, value } in &self.entries {
            if !self.is_array {
                match u8::try_from(name.len()) {
                    Ok(len @ ..32) => out.push(0xa0 | len),
                    Ok(len) => out.extend([0xd9, len]),
                    Err(_) => put_wide_head(0xda, name.len(), &mut out),
                }
                out.extend_from_slice(name.as_bytes());
            }
            out.extend_from_slice(value);
        }
        out.into()
    }

    pub(super) fn find(&self, name: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.name == name)
    }

    /// Replaces the value that has this name, or appends it.
    pub(super) fn set(&mut self, name: &str, value: Bytes) {
        match self.entries.iter_mut().find(|entry| entry.name == name) {
            Some(entry) => entry.value = value,
            None => self.entries.push(Entry { name: name.to_owned(), value }),
        }
    }

    pub(super) fn without(&self, name: &str) -> Self {
        let mut rest = self.clone();
        rest.entries.retain(|entry| entry.name != name);
        rest
    }

    /// Returns a map that begins with these entries, in place of those with their names.
    pub(super) fn beginning_with(&self, first: &Entry, second: &Entry) -> Self {
        let mut map = self.without(&first.name).without(&second.name);
        map.entries.splice(..0, [first.clone(), second.clone()]);
        map
    }

    /// Returns `state` with this container in place of the value at `path`.
    pub(super) fn put_into(&self, state: &Bytes, path: &[String]) -> Option<Bytes> {
        let Some((name, rest)) = path.split_first() else { return Some(self.encode()) };
        let mut outer = Self::parse(state)?;
        let value = self.put_into(&outer.find(name)?.value, rest)?;
        outer.set(name, value);
        Some(outer.encode())
    }
}

/// `marker` announces a length of 16 bits, and the next marker one of 32 bits.
fn put_wide_head(marker: u8, len: usize, out: &mut Vec<u8>) {
    if let Ok(len) = u16::try_from(len) {
        out.push(marker);
        out.extend(len.to_be_bytes());
    } else {
        out.push(marker + 1);
        out.extend(u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
    }
}

pub(super) fn joined(path: &[String], name: &str) -> Vec<String> {
    [path, &[name.to_owned()]].concat()
}
