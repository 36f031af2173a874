//! Wraps postcard's serializer, in order to refuse values that would be decoded as something else.
//!
//! The bytes contain no field names. If `Serialize` skips a field, the reader does not notice, and reads the following
//! fields in its place. The encoder can also report the structure of a value as it goes: see [`Observer`].

mod parts;

use std::any::type_name;
use std::fmt;

use parts::Parts;
use postcard::Serializer as Postcard;
use serde::ser::{Serialize, Serializer};

use super::form::Kind;
use super::{Append, Refused};

/// Observes the structure of a value while it is encoded. Methods that are not overridden cost nothing.
pub(crate) trait Observer {
    /// Reports the kind of the next part.
    #[inline]
    fn kind(&mut self, _: Kind) {}

    #[inline]
    fn bytes(&mut self, _: &[u8]) {}

    #[inline]
    fn variant(&mut self, _name: &'static str, _index: u32, _variant: &'static str) {}

    /// Reports that an `Option`, a sequence or a map is non-empty.
    #[inline]
    fn filled(&mut self) {}

    /// Returns a number that identifies the current position within the type.
    #[inline]
    fn position(&self) -> u64 {
        0
    }

    /// Returns the position that the fields of the type with this name belong to.
    #[inline]
    fn named(&mut self, _: &'static str) -> u64 {
        0
    }

    /// Reports that the next part is the one with this number, within the value at `position`.
    #[inline]
    fn part(&mut self, _position: u64, _number: u64) {}

    /// Reports the Rust type of the next part.
    #[inline]
    fn rust_type(&mut self, _: &'static str) {}
}

impl Observer for () {}

pub(crate) struct Encoder<'o, N> {
    pub(crate) to: Postcard<Append<'o>>,
    pub(crate) observer: N,
    /// How many further levels may be opened.
    pub(crate) levels_left: usize,
}

impl<'o, N: Observer> Encoder<'o, N> {
    #[inline]
    fn open_level(&mut self) -> Result<(), Refused> {
        if self.levels_left == 0 {
            return Err(Refused::too_deep());
        }
        self.levels_left -= 1;
        Ok(())
    }

    /// Encodes the content of a `Some` or of a newtype variant.
    #[inline]
    fn content<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
        self.open_level()?;
        self.observer.rust_type(type_name::<T>());
        value.serialize(&mut *self)?;
        self.levels_left += 1;
        Ok(())
    }

    /// Opens a level, which the `end` of the parts closes.
    #[inline]
    fn parts_at(&mut self, name: &'static str, position: u64) -> Result<Parts<'_, 'o, N>, Refused> {
        self.open_level()?;
        Ok(Parts { encoder: self, name, position, next: 0 })
    }

    #[inline]
    fn parts(&mut self, name: &'static str) -> Result<Parts<'_, 'o, N>, Refused> {
        self.parts_at(name, self.observer.position())
    }

    #[inline]
    fn variant(
        &mut self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<(), Refused> {
        self.observer.variant(name, index, variant);
        Ok(self.to.serialize_u32(index)?)
    }
}

macro_rules! plain {
    ($($method:ident($ty:ty) $kind:ident;)*) => {$(
        #[inline]
        fn $method(self, value: $ty) -> Result<(), Refused> {
            self.observer.kind(Kind::$kind);
            Ok(self.to.$method(value)?)
        }
    )*};
}

impl<'a, 'o, N: Observer> Serializer for &'a mut Encoder<'o, N> {
    type Ok = ();
    type Error = Refused;
    type SerializeSeq = Parts<'a, 'o, N>;
    type SerializeTuple = Parts<'a, 'o, N>;
    type SerializeTupleStruct = Parts<'a, 'o, N>;
    type SerializeTupleVariant = Parts<'a, 'o, N>;
    type SerializeMap = Parts<'a, 'o, N>;
    type SerializeStruct = Parts<'a, 'o, N>;
    type SerializeStructVariant = Parts<'a, 'o, N>;

    plain! {
        serialize_bool(bool) Bool;
        serialize_i8(i8) SignedByte;
        serialize_i16(i16) Signed;
        serialize_i32(i32) Signed;
        serialize_i64(i64) Signed;
        serialize_i128(i128) Signed;
        serialize_u8(u8) Byte;
        serialize_u16(u16) Unsigned;
        serialize_u32(u32) Unsigned;
        serialize_u64(u64) Unsigned;
        serialize_u128(u128) Unsigned;
        serialize_f32(f32) Float;
        serialize_f64(f64) Double;
        serialize_char(char) Text;
        serialize_str(&str) Text;
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<(), Refused> {
        self.observer.bytes(value);
        Ok(self.to.serialize_bytes(value)?)
    }

    #[inline]
    fn serialize_unit_struct(self, name: &'static str) -> Result<(), Refused> {
        Ok(self.to.serialize_unit_struct(name)?)
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Refused> {
        self.observer.kind(Kind::Option);
        Ok(self.to.serialize_none()?)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Refused> {
        Ok(self.to.serialize_unit()?)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Refused> {
        self.observer.kind(Kind::Option);
        self.observer.filled();
        // postcard encodes `Some` like `true`.
        self.to.serialize_bool(true)?;
        self.content(value)
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<(), Refused> {
        self.variant(name, index, variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<(), Refused> {
        let position = self.observer.named(name);
        self.observer.part(position, 0);
        self.observer.rust_type(type_name::<T>());
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Refused> {
        self.variant(name, index, variant)?;
        self.content(value)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Parts<'a, 'o, N>, Refused> {
        self.observer.kind(Kind::Many);
        self.to.serialize_seq(len)?;
        if len != Some(0) {
            self.observer.filled();
        }
        self.parts("")
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Parts<'a, 'o, N>, Refused> {
        self.parts("")
    }

    #[inline]
    fn serialize_tuple_struct(
        self,
        name: &'static str,
        _: usize,
    ) -> Result<Parts<'a, 'o, N>, Refused> {
        let position = self.observer.named(name);
        self.parts_at(name, position)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Parts<'a, 'o, N>, Refused> {
        self.variant(name, index, variant)?;
        self.parts(variant)
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Parts<'a, 'o, N>, Refused> {
        self.serialize_seq(len)
    }

    #[inline]
    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Parts<'a, 'o, N>, Refused> {
        self.serialize_tuple_struct(name, 0)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Parts<'a, 'o, N>, Refused> {
        self.serialize_tuple_variant(name, index, variant, len)
    }

    #[inline]
    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Result<(), Refused> {
        self.observer.kind(Kind::Text);
        Ok(self.to.collect_str(value)?)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }
}
