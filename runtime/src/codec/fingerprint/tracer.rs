//! A deserializer that leads a type's `Deserialize` along one path, and records what the type requests at its end.
//!
//! A struct is offered only the field on the path, and a map only its key or its value. The type therefore does not
//! have to accept any value on the way, except for the earlier elements of a tuple, which serde cannot skip.

use std::any::type_name;
use std::fmt::Debug;
use std::mem::discriminant;

use serde::de::value::{BorrowedStrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use super::samples::Samples;
use super::word::Word;
use super::{Notes, Probe, Stop};

/// The number of tuple elements that are followed. Only arrays are longer, and all their elements have the same type.
const ELEMENTS_MAX: usize = 64;

/// The name that is offered for a part beyond the known fields or variants.
const UNKNOWN_NAME: &str = "\0";

/// One step of a path: into a field, element or variant.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) part: usize,
    /// Whether a struct is offered the field by name. A hand-written `Deserialize` may accept only a sequence.
    pub(super) is_by_name: bool,
}

/// What a type asks for at the end of a path.
#[derive(Debug)]
pub(super) struct Found {
    /// As in the schema of a key.
    pub(super) word: Word,
    /// How many fields, elements or variants it has.
    pub(super) parts: usize,
    /// Distinguishes named types within this process. It differs between builds, and is never hashed.
    pub(super) visitor: Option<&'static str>,
}

/// One run of a `Deserialize` along a path.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    pub(super) samples: Samples,
    pub(super) found: Option<Found>,
    /// Set if a tuple element before the one on the path rejected its sample: the number of choices made before that
    /// element.
    pub(super) refused_after: Option<usize>,
    /// Whether an enum is offered a variant by name. Otherwise it gets an index, which ignores aliases.
    pub(super) names_variants: bool,
    /// Identifies the last field that was offered by name. All names of one field give the same text.
    pub(super) key: Option<String>,
    pub(super) omission: Omission,
}

/// The progress of an attempt that leaves out the field at the end of its path, to learn whether that has a default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Omission {
    #[default]
    None,
    Wanted,
    Done,
    Tolerated,
}

impl Attempt {
    /// Records that the struct has asked for a further field, or has returned a value.
    fn note_progress(&mut self) {
        if self.omission == Omission::Done {
            self.omission = Omission::Tolerated;
        }
    }

    /// A derived `Deserialize` reads a field's name as a small enum. Any other key says nothing about aliases.
    fn note_key(&mut self, key_bytes: usize, variant: &dyn Debug) {
        self.key = if key_bytes <= 2 { Some(format!("{variant:?}")) } else { None };
    }

    fn lend_samples(&mut self) -> Notes {
        Notes { samples: Some(std::mem::take(&mut self.samples)), ..Notes::default() }
    }

    fn return_samples(&mut self, notes: &mut Notes) {
        self.samples = notes.samples.take().unwrap_or_default();
    }
}

/// The deserializer that the module describes. Every method fails, because no value is produced at the end of the path.
pub(super) struct Tracer<'a> {
    pub(super) attempt: &'a mut Attempt,
    pub(super) path: &'a [Step],
}

impl<'a> Tracer<'a> {
    /// Takes the next step of the path. At the end of the path, it records what was found and fails.
    fn step(
        self,
        word: Word,
        parts: usize,
        visitor: Option<&'static str>,
    ) -> Result<Part<'a>, Stop> {
        let Some((step, path)) = self.path.split_first() else {
            self.attempt.found.get_or_insert(Found { word, parts, visitor });
            return Err(Stop);
        };
        Ok(Part { tracer: Self { attempt: self.attempt, path }, step: *step, name: None, next: 0 })
    }

    fn leaf<T>(self, word: Word) -> Result<T, Stop> {
        self.step(word, 0, None).and(Err(Stop))
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        // The visitors of all struct variants of an enum have the same name.
        let identity = (!name.is_empty()).then(type_name::<V>);
        let Self { attempt, path } = self;
        let tracer = Tracer { attempt: &mut *attempt, path };
        let part = tracer.step(Word::Struct { name, fields }, fields.len(), identity)?;
        if part.step.is_by_name {
            return visitor.visit_map(part.named(fields));
        }
        let value = visitor.visit_seq(part);
        if value.is_ok() {
            attempt.note_progress();
        }
        value
    }
}

macro_rules! leaves {
    ($($method:ident $word:literal;)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Stop> {
            self.leaf(Word::Plain($word))
        }
    )*};
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Stop;

    leaves! {
        deserialize_bool "visit_bool";
        deserialize_i8 "visit_i8";
        deserialize_i16 "visit_i16";
        deserialize_i32 "visit_i32";
        deserialize_i64 "visit_i64";
        deserialize_i128 "visit_i128";
        deserialize_u8 "visit_u8";
        deserialize_u16 "visit_u16";
        deserialize_u32 "visit_u32";
        deserialize_u64 "visit_u64";
        deserialize_u128 "visit_u128";
        deserialize_f32 "visit_f32";
        deserialize_f64 "visit_f64";
        deserialize_char "visit_char";
        deserialize_identifier "visit_u64";
        deserialize_str "visit_string";
        deserialize_string "visit_string";
        deserialize_bytes "visit_byte_buf";
        deserialize_byte_buf "visit_byte_buf";
        deserialize_any "any";
        deserialize_ignored_any "ignored";
        deserialize_unit "unit";
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: V,
    ) -> Result<V::Value, Stop> {
        self.leaf(Word::Newtype(name))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_some(self.step(Word::Plain("option"), 1, None)?.tracer)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let part = self.step(Word::Newtype(name), 1, Some(type_name::<V>()))?;
        visitor.visit_newtype_struct(part.tracer)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.step(Word::Plain("seq"), 1, None)?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        let word = Word::Tuple { name: "tuple", len };
        visitor.visit_seq(self.step(word, len.min(ELEMENTS_MAX), None)?)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_seq(self.step(Word::Tuple { name, len }, len, Some(type_name::<V>()))?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(self.step(Word::Plain("map"), 2, None)?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.fields(name, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let word = Word::Enum { name, variants };
        visitor.visit_enum(self.step(word, variants.len(), Some(type_name::<V>()))?.named(variants))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The one field, element or variant that the path leads into.
struct Part<'a> {
    tracer: Tracer<'a>,
    step: Step,
    /// The name of the variant, or of the field if a struct is offered it by name.
    name: Option<&'static str>,
    /// The index of the element that is asked for next.
    next: usize,
}

impl Part<'_> {
    fn named(self, names: &[&'static str]) -> Self {
        Self { name: Some(names.get(self.step.part).copied().unwrap_or(UNKNOWN_NAME)), ..self }
    }

    /// Advances to the next element, and returns its index unless the sequence ends before it.
    fn next_index(&mut self) -> Option<usize> {
        let (index, attempt) = (self.next, &mut *self.tracer.attempt);
        self.next += 1;
        if index > self.step.part {
            attempt.note_progress();
            return None;
        }

        let is_last = index == self.step.part && self.tracer.path.is_empty();
        if is_last && attempt.omission == Omission::Wanted {
            attempt.omission = Omission::Done;
            return None;
        }
        Some(index)
    }

    fn trace<'de, S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(Tracer { attempt: self.tracer.attempt, path: self.tracer.path })
    }

    /// Generates a sample for an element that precedes the one on the path.
    fn sample<'de, S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        let attempt = &mut *self.tracer.attempt;
        let before = attempt.samples.used();
        let mut notes = attempt.lend_samples();
        let value = seed.deserialize(Probe { notes: &mut notes, depth: 0 });
        attempt.return_samples(&mut notes);
        if value.is_err() {
            attempt.refused_after = Some(before);
        }
        value
    }
}

impl<'de> SeqAccess<'de> for Part<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        let Some(index) = self.next_index() else { return Ok(None) };

        let element = if index < self.step.part { self.sample(seed) } else { self.trace(seed) };
        element.map(Some)
    }
}

impl<'de> MapAccess<'de> for Part<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Stop> {
        if self.next > 0 {
            return Ok(None);
        }
        let Some(name) = self.name else { return self.next_element_seed(seed) };
        self.next += 1;
        let key = seed.deserialize(BorrowedStrDeserializer::new(name))?;
        self.tracer.attempt.note_key(size_of::<S::Value>(), &discriminant(&key));
        Ok(Some(key))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        self.trace(seed)
    }

    /// Reaches a map's value without generating a key, which might be rejected.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        key: K,
        value: V,
    ) -> Result<Option<(K::Value, V::Value)>, Stop> {
        if self.name.is_none() && self.step.part == 0 {
            self.trace(key)?;
        } else {
            self.trace(value)?;
        }
        Err(Stop)
    }
}

impl<'de, 'a> EnumAccess<'de> for Part<'a> {
    type Error = Stop;
    type Variant = Tracer<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Tracer<'a>), Stop> {
        if let (Some(name), true) = (self.name, self.tracer.attempt.names_variants) {
            return Ok((
                seed.deserialize(BorrowedStrDeserializer::<Stop>::new(name))?,
                self.tracer,
            ));
        }
        let index = u32::try_from(self.step.part).map_err(|_| Stop)?;
        Ok((seed.deserialize(U32Deserializer::<Stop>::new(index))?, self.tracer))
    }
}

impl<'de> VariantAccess<'de> for Tracer<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        self.leaf(Word::Plain("unit"))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.fields("", fields, visitor)
    }
}
