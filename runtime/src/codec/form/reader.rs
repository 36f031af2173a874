//! Wraps postcard's deserializer, in order to record how the parts of a value are read.

use postcard::Deserializer as Postcard;
use serde::Deserialize as _;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::variants::{Pass, VariantSite};
use super::{Kind, Kinds};
use crate::codec::Refused;
use crate::codec::nesting::Bounded;

pub(super) struct Reader<'de> {
    from: Postcard<'de, Bounded<'de>>,
    kinds: Kinds,
    pass: &'de mut Pass,
}

impl<'de> Reader<'de> {
    pub(super) fn new(from: Postcard<'de, Bounded<'de>>, pass: &'de mut Pass) -> Self {
        Self { from, kinds: Kinds::default(), pass }
    }

    /// Returns the kinds that were read. Fails if any bytes are left over.
    pub(super) fn finish(self) -> Result<Kinds, Refused> {
        if self.from.finalize()?.is_empty() {
            Ok(self.kinds)
        } else {
            Err(Refused::new("the stored value has more data than this type reads"))
        }
    }
}

macro_rules! plain {
    ($($method:ident $kind:ident;)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
            self.kinds.add(Kind::$kind);
            Ok(self.from.$method(visitor)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Refused;

    plain! {
        deserialize_bool Bool;
        deserialize_i8 SignedByte;
        deserialize_i16 Signed;
        deserialize_i32 Signed;
        deserialize_i64 Signed;
        deserialize_i128 Signed;
        deserialize_u8 Byte;
        deserialize_u16 Unsigned;
        deserialize_u32 Unsigned;
        deserialize_u64 Unsigned;
        deserialize_u128 Unsigned;
        deserialize_f32 Float;
        deserialize_f64 Double;
        deserialize_char Text;
        deserialize_str Text;
        deserialize_string Text;
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Refused> {
        Err(Refused::any())
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Refused> {
        Err(Refused::any())
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Refused> {
        Err(Refused::any())
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        let bytes = <&serde_bytes::Bytes>::deserialize(&mut self.from)?;
        self.kinds.add_bytes(bytes);
        visitor.visit_borrowed_bytes(bytes)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.kinds.add(Kind::Option);
        if bool::deserialize(&mut self.from)? {
            visitor.visit_some(self)
        } else {
            visitor.visit_none()
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.kinds.add(Kind::Many);
        let len = usize::deserialize(&mut self.from)?;
        visitor.visit_seq(Items { reader: self, len })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        visitor.visit_seq(Items { reader: self, len })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Refused> {
        self.kinds.add(Kind::Many);
        let len = usize::deserialize(&mut self.from)?;
        visitor.visit_map(Items { reader: self, len })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.kinds.add(Kind::Variant);
        let index = u32::deserialize(&mut self.from)?;
        visitor.visit_enum(Variant {
            reader: self,
            site: VariantSite { enum_name: name, variants, index },
        })
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The remaining elements of a sequence, a tuple or a map.
struct Items<'a, 'de> {
    reader: &'a mut Reader<'de>,
    len: usize,
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Refused;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Refused> {
        let Some(left) = self.len.checked_sub(1) else { return Ok(None) };
        self.len = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len)
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = Refused;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Refused> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Refused> {
        seed.deserialize(&mut *self.reader)
    }
}

struct Variant<'a, 'de> {
    reader: &'a mut Reader<'de>,
    site: VariantSite,
}

impl<'a, 'de> EnumAccess<'de> for Variant<'a, 'de> {
    type Error = Refused;
    type Variant = &'a mut Reader<'de>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Refused> {
        let variant = match self.reader.pass.name_at(&self.site) {
            Some(name) => seed.deserialize(IntoDeserializer::<Refused>::into_deserializer(name)),
            None => {
                seed.deserialize(IntoDeserializer::<Refused>::into_deserializer(self.site.index))
            }
        }?;
        self.reader.pass.note_selected(&self.site, &std::mem::discriminant(&variant))?;
        Ok((variant, self.reader))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'de> {
    type Error = Refused;

    fn unit_variant(self) -> Result<(), Refused> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Refused> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Refused> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Refused> {
        self.deserialize_tuple(fields.len(), visitor)
    }
}
