//! Walks over a value before it is encoded, to refuse one that would overflow the stack and to find what MessagePack
//! cannot represent.

use std::fmt;

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use crate::codec::Refused;
use crate::codec::nesting::LEVELS_MAX;

/// Whether the value contains a `Some` whose content is written as nil, like `None`.
pub(super) fn loses_some<T: Serialize + ?Sized>(value: &T) -> Result<bool, Refused> {
    let mut walk = Walk { levels: 0, loses_some: false };
    value.serialize(&mut walk)?;
    Ok(walk.loses_some)
}

struct Walk {
    /// Counted as the positional encoder does.
    levels: usize,
    loses_some: bool,
}

/// How a part of the value is written.
#[derive(PartialEq, Eq)]
enum Part {
    Nil,
    Other,
}

impl Walk {
    #[inline]
    fn open_level(&mut self) -> Result<(), Refused> {
        if self.levels == LEVELS_MAX {
            return Err(Refused::too_deep());
        }
        self.levels += 1;
        Ok(())
    }

    #[inline]
    fn enter<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<Part, Refused> {
        self.open_level()?;
        let part = value.serialize(&mut *self);
        self.levels -= 1;
        part
    }
}

macro_rules! leaves {
    ($($method:ident($($argument:ty),*) $part:ident;)*) => {$(
        #[inline]
        fn $method(self, $(_: $argument),*) -> Result<Part, Refused> {
            Ok(Part::$part)
        }
    )*};
}

macro_rules! containers {
    ($($method:ident($($argument:ty),*);)*) => {$(
        #[inline]
        fn $method(self, $(_: $argument),*) -> Result<Self, Refused> {
            self.open_level()?;
            Ok(self)
        }
    )*};
}

impl Serializer for &mut Walk {
    type Ok = Part;
    type Error = Refused;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    leaves! {
        serialize_bool(bool) Other;
        serialize_i8(i8) Other;
        serialize_i16(i16) Other;
        serialize_i32(i32) Other;
        serialize_i64(i64) Other;
        serialize_i128(i128) Other;
        serialize_u8(u8) Other;
        serialize_u16(u16) Other;
        serialize_u32(u32) Other;
        serialize_u64(u64) Other;
        serialize_u128(u128) Other;
        serialize_f32(f32) Other;
        serialize_f64(f64) Other;
        serialize_char(char) Other;
        serialize_str(&str) Other;
        serialize_bytes(&[u8]) Other;
        serialize_unit_struct(&'static str) Other;
        serialize_unit_variant(&'static str, u32, &'static str) Other;
        serialize_none() Nil;
        serialize_unit() Nil;
    }

    containers! {
        serialize_seq(Option<usize>);
        serialize_tuple(usize);
        serialize_tuple_struct(&'static str, usize);
        serialize_tuple_variant(&'static str, u32, &'static str, usize);
        serialize_map(Option<usize>);
        serialize_struct(&'static str, usize);
        serialize_struct_variant(&'static str, u32, &'static str, usize);
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Part, Refused> {
        let part = self.enter(value)?;
        self.loses_some |= part == Part::Nil;
        Ok(part)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<Part, Refused> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<Part, Refused> {
        self.enter(value).map(|_| Part::Other)
    }

    #[inline]
    fn collect_str<T: fmt::Display + ?Sized>(self, _: &T) -> Result<Part, Refused> {
        Ok(Part::Other)
    }
}

macro_rules! parts {
    ($($container:ident { $($method:ident($($name:ty)?))* })*) => {$(
        impl $container for &mut Walk {
            type Ok = Part;
            type Error = Refused;

            $(
                #[inline]
                fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Result<(), Refused> {
                    value.serialize(&mut **self).map(drop)
                }
            )*

            #[inline]
            fn end(self) -> Result<Part, Refused> {
                self.levels -= 1;
                Ok(Part::Other)
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(&'static str) }
    SerializeStructVariant { serialize_field(&'static str) }
}
