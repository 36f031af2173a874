//! Describes the structs and variants in a value, which its MessagePack does not tell from maps. Collections are not entered.

use std::any::type_name;

use serde::de::value::Error;
use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

#[derive(Default, PartialEq, Eq)]
pub(super) struct Outline {
    pub(super) kind: Kind,
    /// Tells the variants of tagged and untagged enums apart: the names of the type, of its fields and in its tag. It is empty for
    /// a struct with `flatten`, whose fields vary.
    pub(super) identity: Vec<String>,
    pub(super) parts: Vec<Part>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// A primitive or a collection. serde does not tell a tuple from an array, so both count as collections.
    #[default]
    Opaque,
    /// A field that `skip_serializing_if` leaves out.
    Skipped,
    Struct,
    /// A value that reads all its entries: a tuple struct, or a struct with a flattened map.
    Complete,
    /// A map from the name of a variant to its content.
    Variant,
}

#[derive(PartialEq, Eq)]
pub(super) struct Part {
    pub(super) name: String,
    outline: Outline,
}

impl Outline {
    pub(super) fn of<T: Serialize + ?Sized>(value: &T) -> Result<Self, String> {
        describe(value).map_err(|error| error.to_string())
    }

    pub(super) fn part(&self, name: &str) -> Option<&Self> {
        self.parts.iter().find(|part| part.name == name).map(|part| &part.outline)
    }

    /// Like [`Outline::part`], but everything within a skipped field counts as skipped.
    pub(super) fn within(&self, name: &str) -> Option<&Self> {
        if self.kind == Kind::Skipped { Some(self) } else { self.part(name) }
    }

    fn new(kind: Kind, identity: &[&str]) -> Self {
        Self {
            kind,
            identity: identity.iter().map(|name| (*name).to_owned()).collect(),
            parts: Vec::new(),
        }
    }

    fn in_variant(self, name: &str) -> Self {
        Self {
            parts: vec![Part { name: name.to_owned(), outline: self }],
            ..Self::new(Kind::Variant, &[])
        }
    }
}

fn describe<T: Serialize + ?Sized>(value: &T) -> Result<Outline, Error> {
    value.serialize(Describer { is_literal: type_name::<T>() == "str" })
}

struct Describer {
    /// Whether the value is a bare `str`. No field and no key of a collection has that type, but serde's own names and tags do.
    is_literal: bool,
}

/// The outline of a value whose parts are being serialized.
struct Builder {
    outline: Outline,
    variant: Option<&'static str>,
    /// The name of the field whose value comes next.
    key: Option<String>,
}

impl Builder {
    fn new(kind: Kind, identity: &[&str], variant: Option<&'static str>) -> Self {
        Self { outline: Outline::new(kind, identity), variant, key: None }
    }

    fn add_field(&mut self, name: &str, field: Outline) {
        let Outline { identity, parts, .. } = &mut self.outline;
        if parts.is_empty() && field.kind == Kind::Opaque {
            // An internal tag is a literal, and an adjacent one is a unit variant of the type itself.
            match field.identity.as_slice() {
                [tag] => identity.push(tag.clone()),
                [owner, tag] if identity.first() == Some(owner) => identity.push(tag.clone()),
                _ => {}
            }
        }
        identity.push(name.to_owned());
        parts.push(Part { name: name.to_owned(), outline: field });
    }

    fn finish(self) -> Outline {
        match self.variant {
            Some(name) => self.outline.in_variant(name),
            None => self.outline,
        }
    }
}

macro_rules! primitives {
    ($($method:ident($($argument:ty)?))*) => {$(
        fn $method(self, $(_: $argument)?) -> Result<Outline, Error> {
            Ok(Outline::default())
        }
    )*};
}

impl Serializer for Describer {
    type Ok = Outline;
    type Error = Error;
    type SerializeSeq = Builder;
    type SerializeTuple = Builder;
    type SerializeTupleStruct = Builder;
    type SerializeTupleVariant = Builder;
    type SerializeMap = Builder;
    type SerializeStruct = Builder;
    type SerializeStructVariant = Builder;

    primitives! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_f32(f32) serialize_f64(f64) serialize_char(char) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(&'static str)
    }

    fn serialize_str(self, text: &str) -> Result<Outline, Error> {
        Ok(if self.is_literal { Outline::new(Kind::Opaque, &[text]) } else { Outline::default() })
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<Outline, Error> {
        Ok(Outline::new(Kind::Opaque, &[name, variant]))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Outline, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<Outline, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<Outline, Error> {
        Ok(value.serialize(self)?.in_variant(variant))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Builder, Error> {
        Ok(Builder::new(Kind::Opaque, &[], None))
    }

    fn serialize_tuple(self, _: usize) -> Result<Builder, Error> {
        self.serialize_seq(None)
    }

    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Builder, Error> {
        Ok(Builder::new(Kind::Complete, &[name], None))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Builder, Error> {
        Ok(Builder::new(Kind::Complete, &[], Some(variant)))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Builder, Error> {
        Ok(Builder::new(Kind::Struct, &[], None))
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Builder, Error> {
        Ok(Builder::new(Kind::Struct, &[name], None))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Builder, Error> {
        Ok(Builder::new(Kind::Struct, &[], Some(variant)))
    }

    fn collect_seq<I: IntoIterator>(self, _: I) -> Result<Outline, Error> {
        Ok(Outline::default())
    }

    fn collect_map<K, V, I: IntoIterator<Item = (K, V)>>(self, _: I) -> Result<Outline, Error> {
        Ok(Outline::default())
    }
}

/// Implements one or two of serde's traits for [`Builder`] with the same methods.
macro_rules! builds {
    ($first:ident, $second:ident $methods:tt) => {
        builds!($first $methods);
        builds!($second $methods);
    };
    ($container:ident { $($method:item)* }) => {
        impl $container for Builder {
            type Ok = Outline;
            type Error = Error;

            $($method)*

            fn end(self) -> Result<Outline, Error> {
                Ok(self.finish())
            }
        }
    };
}

builds!(SerializeSeq, SerializeTuple {
    fn serialize_element<T: Serialize + ?Sized>(&mut self, _: &T) -> Result<(), Error> {
        Ok(())
    }
});

builds!(SerializeTupleStruct, SerializeTupleVariant {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add_field(&self.outline.parts.len().to_string(), describe(value)?);
        Ok(())
    }
});

builds!(SerializeStruct, SerializeStructVariant {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
        self.add_field(name, describe(value)?);
        Ok(())
    }

    fn skip_field(&mut self, name: &'static str) -> Result<(), Error> {
        self.add_field(name, Outline::new(Kind::Skipped, &[]));
        Ok(())
    }
});

builds!(SerializeMap {
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        let key = describe(key)?;
        if let (Kind::Opaque, [literal]) = (key.kind, key.identity.as_slice()) {
            self.key = Some(literal.clone());
        } else {
            self.outline.kind = Kind::Complete;
        }
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        if let Some(name) = self.key.take() {
            self.outline.parts.push(Part { name, outline: describe(value)? });
        }
        Ok(())
    }
});
