//! A serializer that describes a value as a tree. It leaves out what no stored encoding has: newtypes, and the names of
//! structs.
//!
//! The *raw* description keeps all data, so that `replay` can turn it into a value again. The lock file has the
//! *condensed* one.

use serde::de::value::Error;
use serde::ser::{self, Serialize, Serializer};

use super::part::{ITEM, MAP_KEY, Part, SOME, escaped};

/// The raw kind of a struct with `#[serde(flatten)]`, which serde writes as a map of unknown length.
pub(super) const FLATTENED: &str = "flattened";

/// Which representation the types are asked for. An `IpAddr`, for example, is a text only in the named encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Named,
    Positional,
}

pub(super) fn describe<T: Serialize>(value: &T, encoding: Encoding) -> Result<Part, String> {
    describe_raw(value, encoding).map(Part::condensed)
}

pub(super) fn describe_raw<T: Serialize>(value: &T, encoding: Encoding) -> Result<Part, String> {
    value.serialize(Describer(encoding)).map_err(|error| error.to_string())
}

impl Part {
    /// Escapes the names and texts of a raw description, and shortens its maps and arrays.
    pub(super) fn condensed(self) -> Self {
        let Self { label, kind, value, parts } = self;
        let parts =
            parts.into_iter().map(|it| Self { label: escaped(&it.label), ..it }.condensed());
        let parts: Vec<_> = parts.collect();
        let whole = match kind.as_str() {
            "tuple" => Self::tuple(kind, parts),
            "map" => map(&parts),
            FLATTENED => Self::new("struct", parts),
            "char" | "string" => {
                Self::new(kind, parts).with_value(format!("{:?}", value.unwrap_or_default()))
            }
            _ => Self { label: String::new(), kind, value, parts },
        };
        Self { label, ..whole }
    }
}

#[derive(Clone, Copy)]
struct Describer(Encoding);

/// The parts of a value that have been described so far.
struct Parts {
    describer: Describer,
    parts: Vec<Part>,
    /// Set if they belong to a variant.
    variant: Option<Variant>,
    /// Set for a map that has not announced its length.
    may_be_flattened: bool,
}

struct Variant {
    enum_name: &'static str,
    index: u32,
    name: &'static str,
}

impl Variant {
    fn holding(self, content: Part) -> Part {
        let content = content.labelled(self.name);
        Part::new(format!("enum {}", escaped(self.enum_name)), vec![content])
            .with_value(self.index.to_string())
    }
}

impl Describer {
    const fn parts(self, variant: Option<Variant>) -> Result<Parts, Error> {
        Ok(Parts { describer: self, parts: Vec::new(), variant, may_be_flattened: false })
    }
}

fn primitive(kind: &str, value: String) -> Result<Part, Error> {
    Ok(Part::new(kind, Vec::new()).with_value(value))
}

macro_rules! primitives {
    ($($method:ident $kind:ident)*) => {$(
        fn $method(self, value: $kind) -> Result<Part, Error> {
            primitive(stringify!($kind), value.to_string())
        }
    )*};
}

impl Serializer for Describer {
    type Ok = Part;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    primitives! {
        serialize_bool bool serialize_f32 f32 serialize_f64 f64
        serialize_i8 i8 serialize_i16 i16 serialize_i32 i32 serialize_i64 i64 serialize_i128 i128
        serialize_u8 u8 serialize_u16 u16 serialize_u32 u32 serialize_u64 u64 serialize_u128 u128
    }

    fn serialize_char(self, value: char) -> Result<Part, Error> {
        primitive("char", value.to_string())
    }

    fn serialize_str(self, value: &str) -> Result<Part, Error> {
        primitive("string", value.to_owned())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<Part, Error> {
        let numbers: Vec<_> = value.iter().map(u8::to_string).collect();
        let value = (!numbers.is_empty()).then(|| numbers.join(" "));
        Ok(Part { value, ..Part::new("bytes", Vec::new()) })
    }

    fn serialize_none(self) -> Result<Part, Error> {
        primitive("option", "None".to_owned())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Part, Error> {
        Ok(Part::new("option", vec![value.serialize(self)?.labelled(SOME)]))
    }

    fn serialize_unit(self) -> Result<Part, Error> {
        Ok(Part::new("()", Vec::new()))
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<Part, Error> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(
        self,
        enum_name: &'static str,
        index: u32,
        name: &'static str,
    ) -> Result<Part, Error> {
        self.serialize_newtype_variant(enum_name, index, name, &())
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<Part, Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        enum_name: &'static str,
        index: u32,
        name: &'static str,
        value: &T,
    ) -> Result<Part, Error> {
        Ok(Variant { enum_name, index, name }.holding(value.serialize(self)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts, Error> {
        self.parts(None)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts, Error> {
        self.parts(None)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Parts, Error> {
        self.parts(None)
    }

    fn serialize_tuple_variant(
        self,
        enum_name: &'static str,
        index: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Parts, Error> {
        self.parts(Some(Variant { enum_name, index, name }))
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Parts, Error> {
        Ok(Parts { may_be_flattened: len.is_none(), ..self.parts(None)? })
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts, Error> {
        self.parts(None)
    }

    fn serialize_struct_variant(
        self,
        enum_name: &'static str,
        index: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Parts, Error> {
        self.parts(Some(Variant { enum_name, index, name }))
    }

    fn is_human_readable(&self) -> bool {
        self.0 == Encoding::Named
    }
}

impl Parts {
    fn add<T: Serialize + ?Sized>(&mut self, label: &str, value: &T) -> Result<(), Error> {
        self.parts.push(value.serialize(self.describer)?.labelled(label));
        Ok(())
    }

    fn finish(self, whole: fn(Vec<Part>) -> Part) -> Result<Part, Error> {
        let whole = whole(self.parts);
        Ok(match self.variant {
            Some(variant) => variant.holding(whole),
            None => whole,
        })
    }
}

macro_rules! sequences {
    ($($name:ident $method:ident $whole:expr;)*) => {$(
        impl ser::$name for Parts {
            type Ok = Part;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
                self.add(ITEM, value)
            }

            fn end(self) -> Result<Part, Error> {
                self.finish($whole)
            }
        }
    )*};
}

sequences! {
    SerializeSeq serialize_element |parts| Part::new("list", parts);
    SerializeTuple serialize_element |parts| Part::new("tuple", parts);
    SerializeTupleStruct serialize_field |parts| Part::new("tuple", parts);
    SerializeTupleVariant serialize_field |parts| Part::new("tuple", parts);
}

macro_rules! structs {
    ($($name:ident)*) => {$(
        impl ser::$name for Parts {
            type Ok = Part;
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), Error> {
                self.add(name, value)
            }

            fn end(self) -> Result<Part, Error> {
                self.finish(|parts| Part::new("struct", parts))
            }
        }
    )*};
}

structs!(SerializeStruct SerializeStructVariant);

impl ser::SerializeMap for Parts {
    type Ok = Part;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.add(MAP_KEY, key)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add("", value)
    }

    fn end(self) -> Result<Part, Error> {
        let entries = self.parts.as_chunks().0.iter();
        let fields = entries.map(|[key, value]| {
            let name = key.value.as_ref().filter(|_| key.kind == "string");
            name.map(|name| value.clone().labelled(name))
        });
        Ok(match fields.collect::<Option<Vec<_>>>().filter(|_| self.may_be_flattened) {
            Some(mut fields) => {
                // A flattened map may return its entries in any order.
                fields.sort_by(|first, second| first.label.cmp(&second.label));
                Part::new(FLATTENED, fields)
            }
            None => Part::new("map", self.parts),
        })
    }
}

/// Labels each value with its key. The first key also becomes a part, unless it is a text.
fn map(keys_and_values: &[Part]) -> Part {
    let label = |key: &Part| escaped(key.data().join(" ").trim_matches('"'));
    let mut entries = keys_and_values.as_chunks().0.iter().collect::<Vec<_>>();
    entries.sort_by_cached_key(|[key, _]| label(key));
    let key = entries.first().map(|[key, _]| key).filter(|key| key.kind != "string");
    let values = entries.iter().map(|[key, value]| value.clone().labelled(&label(key)));
    Part::new("map", key.cloned().into_iter().chain(values).collect())
}
