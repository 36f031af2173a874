//! A deserializer that reads a value from its raw description, so that the lock can edit a value and offer it to its type.

use std::cell::RefCell;
use std::fmt::Display;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};

use super::describer::{Encoding, FLATTENED};
use super::part::Part;

/// The type does not accept a value.
#[derive(Debug, Default, thiserror::Error)]
#[error("the value is refused")]
pub(super) struct Refusal {
    /// If the value has an unknown variant or tag, the names that the type knows.
    pub(super) variants: &'static [&'static str],
}

/// The parts of a value for which the type has called `deserialize_any`, as a tagged or untagged enum does.
pub(super) type Opaque<'a> = RefCell<Vec<&'a Part>>;

#[derive(Clone, Copy)]
struct Replay<'a, 'b> {
    part: &'a Part,
    encoding: Encoding,
    opaque: &'b Opaque<'a>,
}

pub(super) fn replay<'a, T: DeserializeOwned>(
    part: &'a Part,
    encoding: Encoding,
    opaque: &Opaque<'a>,
) -> Result<T, Refusal> {
    T::deserialize(Replay { part, encoding, opaque })
}

impl de::Error for Refusal {
    fn custom<T: Display>(_: T) -> Self {
        Self::default()
    }

    fn unknown_variant(_: &str, variants: &'static [&'static str]) -> Self {
        Self { variants }
    }
}

impl<'a> Replay<'a, '_> {
    const fn at(self, part: &'a Part) -> Self {
        Self { part, ..self }
    }

    fn fields<'de>(self) -> impl de::MapAccess<'de, Error = Refusal> {
        MapDeserializer::new(self.part.parts.iter().map(move |it| (it.label.clone(), self.at(it))))
    }

    fn visit<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        let Part { value, parts, .. } = self.part;
        let text = value.as_deref().unwrap_or_default();
        macro_rules! parsed {
            ($method:ident) => {
                visitor.$method(text.parse().map_err(de::Error::custom)?)
            };
        }
        match (self.part.class(), parts.as_slice()) {
            ("bool", _) => parsed!(visit_bool),
            ("f32" | "f64", _) => parsed!(visit_f64),
            ("i8" | "i16" | "i32" | "i64", _) => parsed!(visit_i64),
            ("u8" | "u16" | "u32" | "u64", _) => parsed!(visit_u64),
            ("i128", _) => parsed!(visit_i128),
            ("u128", _) => parsed!(visit_u128),
            ("char" | "string", _) => visitor.visit_str(text),
            ("bytes", _) => {
                visitor.visit_byte_buf(text.split(' ').filter_map(|it| it.parse().ok()).collect())
            }
            ("option", []) => visitor.visit_none(),
            ("option", [content]) => visitor.visit_some(self.at(content)),
            ("list" | "tuple", _) => {
                SeqDeserializer::new(parts.iter().map(|it| self.at(it))).deserialize_any(visitor)
            }
            ("map", _) => {
                let entries = parts.as_chunks().0.iter();
                let entries = entries.map(|[key, value]| (self.at(key), self.at(value)));
                visitor.visit_map(MapDeserializer::new(entries))
            }
            ("enum", [variant]) if variant.kind == "()" => visitor.visit_str(&variant.label),
            ("struct" | "enum" | FLATTENED, _) => visitor.visit_map(self.fields()),
            _ => visitor.visit_unit(),
        }
    }
}

macro_rules! visited {
    ($($method:ident($($unused:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $unused,)* visitor: V) -> Result<V::Value, Refusal> {
            self.visit(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Replay<'_, '_> {
    type Error = Refusal;

    visited! {
        deserialize_bool() deserialize_f32() deserialize_f64() deserialize_char()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_seq() deserialize_map()
        deserialize_identifier() deserialize_ignored_any()
        deserialize_unit_struct(&'static str) deserialize_tuple(usize)
        deserialize_tuple_struct(&'static str, usize)
        deserialize_struct(&'static str, &'static [&'static str])
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        self.opaque.borrow_mut().push(self.part);
        self.visit(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refusal> {
        if self.part.kind == "option" { self.visit(visitor) } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Refusal> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refusal> {
        match &self.part.value {
            Some(name) if self.part.kind == "string" => {
                visitor.visit_enum(name.as_str().into_deserializer())
            }
            Some(_) | None => visitor.visit_enum(MapAccessDeserializer::new(self.fields())),
        }
    }

    fn is_human_readable(&self) -> bool {
        self.encoding == Encoding::Named
    }
}

impl IntoDeserializer<'_, Refusal> for Replay<'_, '_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
