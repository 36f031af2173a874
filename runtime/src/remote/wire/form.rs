//! The form of a stored value: which encoding its bytes have and, for postcard, a digest of its structure.
//!
//! A stored value is read as whatever type the reader names, and in postcard the bytes of `7_i32` are those of
//! `14_u32`. So the form is stored beside the value, and compared with the way in which the value is read. Integers of
//! all sizes count as one kind. The names of structs and fields do not count: a program may write a `UserRef<'_>` and
//! read a `User`. The names of variants do count.

mod reader;
mod variants;

use postcard::Error::{DeserializeBadEncoding, SerializeBufferFull};
use reader::Reader;
use serde::Serialize;
use serde::de::DeserializeOwned;
use variants::{Pass, Written};

use super::encoder::{Encoder, Notes};
use super::nesting::{self, BoundedOutput};
use super::{Append, Refused, decode, named};
use crate::panics::catch_panic;

/// How the bytes of a stored value are read.
///
/// | form | bytes |
/// |---|---|
/// | 0 | postcard without a check: raw bytes, or a value of a build that knows no forms |
/// | [`NAMED_FORM`] | MessagePack with the names of fields and variants |
/// | with bit 40 set | postcard; the upper 24 bits are a digest of the kinds of its parts, the rest one of its variants |
pub type Form = u64;

/// The form of a value that is stored with its names. Builds that do not know it refuse it, since bit 40 is not set.
pub const NAMED_FORM: Form = 1;

/// The bits of a form below the digest of the kinds. Count.
const VARIANT_BITS: u32 = 40;

/// Why a value was refused by the bound on the stack.
const TOO_DEEP: &str = "the value is nested too deeply";

/// A value in postcard.
pub(crate) struct Positional {
    pub(crate) bytes: Vec<u8>,
    /// With this form, every variant has to be read under the name that it was written with.
    pub(crate) strict_form: Form,
    /// With this form, a variant may also be read under another name, unless its own name belongs to another variant.
    pub(crate) tolerant_form: Form,
    /// With this form, which release 0.1.2 writes, that is checked for one variant only.
    pub(crate) lenient_form: Form,
}

/// What is read in one way.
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
        // Many of a kind have one form: how many there are is in the bytes.
        if kind != self.last {
            self.last = kind;
            self.digest = (self.digest.rotate_left(5) ^ u32::from(kind)).wrapping_mul(0x9e37_79b1);
        }
    }

    fn add_bytes(&mut self, bytes: &[u8]) {
        // As a sequence of them, which has the same bytes.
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

/// What is noted of a value while it is encoded.
#[derive(Default)]
struct Structure {
    kinds: Kinds,
    variants: Written,
}

impl Notes for Structure {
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

/// Encodes a value in postcard, and returns its form. This is for values whose bytes are their identity, and for the
/// library's own values. Those of the program go through [`Node::encode_stored`](crate::Node::encode_stored).
///
/// # Errors
/// Why it does not serialize, or would not be read as what it is.
pub fn encode_kept<T: Serialize + ?Sized>(value: &T) -> Result<(Vec<u8>, Form), String> {
    encode(value).map(|encoded| (encoded.bytes, encoded.lenient_form))
}

/// Encodes a value in postcard.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Positional, String> {
    let mut bytes = Vec::new();
    let to = postcard::Serializer { output: BoundedOutput::new(Append(&mut bytes)) };
    let mut encoder = Encoder { to, notes: Structure::default() };
    match catch_panic(|| value.serialize(&mut encoder)) {
        Ok(Ok(())) => {}
        Ok(Err(refused)) if refused.is(&SerializeBufferFull) => return Err(TOO_DEEP.to_owned()),
        Ok(Err(refused)) => return Err(refused.to_string()),
        Err(reason) => return Err(format!("the type's `Serialize` panicked: {reason}")),
    }
    let Structure { kinds, variants } = encoder.notes;
    let kinds = kinds.bits() << VARIANT_BITS;
    Ok(Positional {
        bytes,
        strict_form: kinds | variants.strict_bits(),
        tolerant_form: kinds | variants.tolerant_bits(),
        lenient_form: kinds | variants.lenient_bits(),
    })
}

/// Decodes a value that was stored with this form.
///
/// # Errors
/// Why it is not a `T`.
pub fn decode_kept<T: DeserializeOwned>(bytes: &[u8], form: Form) -> Result<T, String> {
    let type_name = std::any::type_name::<T>();
    match form {
        0 => decode(bytes).map_err(|error| error.to_string()),
        NAMED_FORM => named::decode(bytes)
            .map_err(|why| format!("the value cannot be read as `{type_name}`: {why}")),
        _ => variants::read_checked(form, type_name, |pass| read(bytes, form, pass))
            .map_err(|refused| explain(type_name, &refused)),
    }
}

/// Decodes a value in postcard once.
fn read<T: DeserializeOwned>(bytes: &[u8], form: Form, pass: &mut Pass) -> Result<T, Refused> {
    let mut reader = Reader::new(nesting::deserializer(bytes), pass);
    let value = T::deserialize(&mut reader)?;
    if reader.finish()?.bits() == form >> VARIANT_BITS {
        Ok(value)
    } else {
        Err(Refused::new("the stored value has a different type"))
    }
}

#[cold]
fn explain(type_name: &str, refused: &Refused) -> String {
    if refused.is(&DeserializeBadEncoding) {
        return format!("the value cannot be read as `{type_name}`: {TOO_DEEP}");
    }
    format!(
        "the value cannot be read as `{type_name}`: {refused}; it was stored without field and \
         variant names: call `named_values()` on the node builder so that future writes include \
         them"
    )
}

#[cfg(test)]
mod tests;
