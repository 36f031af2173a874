//! Encodes the fields and elements of compound values, such as structs and sequences.

use std::any::type_name;

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant,
};

use super::{Encoder, Observer};
use crate::codec::Refused;

/// The serializer for the fields or elements of one compound value.
pub(crate) struct Parts<'a, 'o, N> {
    pub(super) encoder: &'a mut Encoder<'o, N>,
    pub(super) name: &'static str,
    pub(super) position: u64,
    pub(super) next: u64,
}

impl<N: Observer> Parts<'_, '_, N> {
    #[inline]
    fn put<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
        self.encoder.observer.part(self.position, self.next);
        self.encoder.observer.rust_type(type_name::<T>());
        self.next += 1;
        value.serialize(&mut *self.encoder)
    }

    /// Encodes an element of a sequence, or a key or value of a map. All those with the same `number` share one
    /// position.
    #[inline]
    fn put_repeated<T: Serialize + ?Sized>(
        &mut self,
        value: &T,
        number: u64,
    ) -> Result<(), Refused> {
        self.encoder.observer.part(self.position, number);
        self.encoder.observer.rust_type(type_name::<T>());
        value.serialize(&mut *self.encoder)
    }
}

macro_rules! in_order {
    ($($part:ident $method:ident;)*) => {$(
        impl<N: Observer> $part for Parts<'_, '_, N> {
            type Ok = ();
            type Error = Refused;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
                self.put(value)
            }

            #[inline]
            fn end(self) -> Result<(), Refused> {
                self.encoder.levels_left += 1;
                Ok(())
            }
        }
    )*};
}

in_order! {
    SerializeTuple serialize_element;
    SerializeTupleStruct serialize_field;
    SerializeTupleVariant serialize_field;
}

macro_rules! by_name {
    ($($part:ident;)*) => {$(
        impl<N: Observer> $part for Parts<'_, '_, N> {
            type Ok = ();
            type Error = Refused;

            #[inline]
            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                _: &'static str,
                value: &T,
            ) -> Result<(), Refused> {
                self.put(value)
            }

            #[inline]
            fn skip_field(&mut self, field: &'static str) -> Result<(), Refused> {
                Err(Refused::left_out(self.name, field))
            }

            #[inline]
            fn end(self) -> Result<(), Refused> {
                self.encoder.levels_left += 1;
                Ok(())
            }
        }
    )*};
}

by_name! {
    SerializeStruct;
    SerializeStructVariant;
}

impl<N: Observer> SerializeSeq for Parts<'_, '_, N> {
    type Ok = ();
    type Error = Refused;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
        self.put_repeated(value, 0)
    }

    #[inline]
    fn end(self) -> Result<(), Refused> {
        self.encoder.levels_left += 1;
        Ok(())
    }
}

impl<N: Observer> SerializeMap for Parts<'_, '_, N> {
    type Ok = ();
    type Error = Refused;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Refused> {
        self.put_repeated(key, 0)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Refused> {
        self.put_repeated(value, 1)
    }

    #[inline]
    fn end(self) -> Result<(), Refused> {
        self.encoder.levels_left += 1;
        Ok(())
    }
}
