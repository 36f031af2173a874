//! The form of a stored value: a type tag that gives the encoding of its bytes and, for postcard, a digest of its
//! structure.
//!
//! A stored value is read as whatever type the reader names, and in postcard, `7_i32` has the same bytes as `14_u32`.
//! So the form is stored beside the value, and compared with the way in which the value is read. The size of an integer
//! does not matter, except for single bytes. The names of structs and fields do not matter either, so a program may
//! write a `UserRef<'_>` and read a `User`. The names of variants do matter.
//!
//! Positional values carry only a digest of their variants, because older nodes refuse trailing bytes, and the 40 free
//! bits of a form hold no more.

mod reader;
mod variants;

use std::marker::PhantomData;

use reader::Reader;
use serde::Serialize;
use serde::de::{DeserializeOwned, DeserializeSeed};
use variants::{Pass, Written};

use super::encoder::{Encoder, Observer};
use super::nesting::{self, LEVELS_MAX};
use super::{Append, Refused, WireError, decode, named};
use crate::panics::catch_panic;

/// The type tag of a stored value, which says how its bytes are read.
///
/// | form | bytes |
/// |---|---|
/// | 0 | postcard without a check: raw bytes, or a value that was stored without a form |
/// | [`NAMED_FORM`] | MessagePack with the names of fields and variants |
/// | with bit 40 set | postcard; the upper 24 bits are a digest of the kinds of its parts, the rest a digest of its variants |
pub type Form = u64;

/// The form of a value that is stored with its names. Builds that do not know it refuse it, since bit 40 is not set.
pub const NAMED_FORM: Form = 1;

/// The number of low bits of a form that describe its variants. The digest of the kinds lies above them.
const VARIANT_BITS: u32 = 40;

/// The error text for a value that exceeds the stack limit.
const TOO_DEEP: &str = "the value is nested too deeply";

/// A value that is encoded in postcard.
pub(crate) struct Positional {
    pub(crate) bytes: Vec<u8>,
    /// With this form, every variant has to be read under the name that it was written with.
    pub(crate) strict_form: Form,
    /// With this form, a variant may also be read under another name, unless its own name belongs to another variant.
    pub(crate) tolerant_form: Form,
    /// Like `tolerant_form`, but only one variant is checked.
    pub(crate) lenient_form: Form,
    /// Whether a part of the value is known to need a self-describing format. An untagged enum cannot be recognized.
    pub(crate) needs_names: bool,
}

/// A class of types that postcard encodes in the same way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Bool = 1,
    Byte,
    SignedByte,
    Unsigned,
    Signed,
    Float,
    Double,
    Text,
    /// A sequence, a map or bytes.
    Many,
    Option,
    Variant,
}

/// The digest of the kinds of the parts of a value.
#[derive(Debug, Default)]
struct Kinds {
    digest: u32,
    last: u8,
}

impl Kinds {
    #[inline]
    fn add(&mut self, kind: Kind) {
        let kind = kind as u8;
        // A run of one kind counts once, so that the form does not depend on a length, which is in the bytes anyway.
        if kind != self.last {
            self.last = kind;
            self.digest = (self.digest.rotate_left(5) ^ u32::from(kind)).wrapping_mul(0x9e37_79b1);
        }
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        // Treat them as a sequence of `u8`, which has the same encoding.
        self.add(Kind::Many);
        if !bytes.is_empty() {
            self.add(Kind::Byte);
        }
    }

    /// The upper bits of the form.
    fn bits(&self) -> u64 {
        u64::from(self.digest >> 8 | 1)
    }
}

/// The structure of a value, as collected while it is encoded.
#[derive(Default)]
struct Structure {
    kinds: Kinds,
    variants: Written,
    needs_names: bool,
}

impl Observer for Structure {
    /// serde writes the tag of an internally tagged enum as a bare `str`, and that of an adjacently tagged one as a type of its own.
    #[inline]
    fn rust_type(&mut self, name: &'static str) {
        self.needs_names |= name == "str"
            || name.starts_with("serde::")
            || name.starts_with("serde_json::")
            || name.starts_with("&serde_json::")
            || name.ends_with("<serde_json::value::Value>");
    }

    #[inline]
    fn kind(&mut self, kind: Kind) {
        self.kinds.add(kind);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.kinds.add_bytes(bytes);
    }

    fn variant(&mut self, name: &'static str, index: u32, variant: &'static str) {
        self.kinds.add(Kind::Variant);
        self.variants.add(name, index, variant);
    }
}

/// Encodes a value in postcard for storage, and returns its bytes and form. This is for values whose bytes are their
/// identity, and for the library's own values. The program's values go through
/// `Node::encode_stored`.
///
/// # Errors
/// Fails if the value cannot be serialized, or would be decoded as a different value.
pub fn encode_kept<T: Serialize + ?Sized>(value: &T) -> Result<(Vec<u8>, Form), String> {
    encode(value).map(|encoded| (encoded.bytes, encoded.lenient_form))
}

/// Encodes a value in postcard.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Positional, String> {
    let mut bytes = Vec::new();
    let to = postcard::Serializer::from_flavor(Append(&mut bytes));
    let needs_names = std::any::type_name::<T>().contains("serde_json::");
    let observer = Structure { needs_names, ..Structure::default() };
    let mut encoder = Encoder { to, observer, levels_left: LEVELS_MAX };
    match catch_panic(|| value.serialize(&mut encoder)) {
        Ok(Ok(())) => {}
        Ok(Err(refused)) => return Err(refused.to_string()),
        Err(reason) => return Err(format!("the type's `Serialize` panicked: {reason}")),
    }
    let Structure { kinds, variants, needs_names } = encoder.observer;
    let kinds = kinds.bits() << VARIANT_BITS;
    Ok(Positional {
        bytes,
        strict_form: kinds | variants.strict_bits(),
        tolerant_form: kinds | variants.tolerant_bits(),
        lenient_form: kinds | variants.lenient_bits(),
        needs_names,
    })
}

/// Decodes a value that was stored with this form.
///
/// # Errors
/// Fails with the reason why the value cannot be read as a `T`.
pub fn decode_kept<T: DeserializeOwned>(bytes: &[u8], form: Form) -> Result<T, String> {
    match form {
        0 => decode(bytes).map_err(|error| error.to_string()),
        _ => decode_seeded(PhantomData, bytes, form),
    }
}

/// Like [`decode_kept`], for a reader that has state, and a form other than 0.
pub(crate) fn decode_seeded<T>(
    seed: impl for<'de> DeserializeSeed<'de, Value = T> + Copy,
    bytes: &[u8],
    form: Form,
) -> Result<T, String> {
    let type_name = std::any::type_name::<T>();
    if form == NAMED_FORM {
        return named::decode_seeded(seed, bytes)
            .map_err(|why| format!("the value cannot be read as `{type_name}`: {why}"));
    }
    variants::read_checked(form, type_name, |pass| read(seed, bytes, form, pass))
        .map_err(|refused| explain(type_name, &refused))
}

/// Runs one decoding pass over a value in postcard.
fn read<T>(
    seed: impl for<'de> DeserializeSeed<'de, Value = T> + Copy,
    bytes: &[u8],
    form: Form,
    pass: &mut Pass,
) -> Result<T, Refused> {
    let mut reader = Reader::new(nesting::deserializer(bytes), pass);
    let value = seed.deserialize(&mut reader)?;
    if reader.finish()?.bits() == form >> VARIANT_BITS {
        Ok(value)
    } else {
        Err(Refused::new("the stored value has a different type"))
    }
}

#[cold]
fn explain(type_name: &str, refused: &Refused) -> String {
    if refused.is(&WireError::DeserializeBadEncoding) {
        return format!("the value cannot be read as `{type_name}`: {TOO_DEEP}");
    }
    format!(
        "the value cannot be read as `{type_name}`: {refused}; it was stored without field and \
         variant names: read it with the type that wrote it, and write it again on a node that is \
         built without `positional_values()`"
    )
}

#[cfg(test)]
mod tests;
