//! As much of Protocol Buffers as the calls to etcd need: unsigned numbers, bytes and nested messages.

use bytes::{Buf, Bytes};

use crate::child::Result;

/// The wire types, which are the lowest three bits of a field's tag.
const VARINT: u64 = 0;
const LENGTH_DELIMITED: u64 = 2;

/// A message that is being encoded.
#[derive(Default)]
pub struct Message(Vec<u8>);

/// A message that was received. A field that is absent reads as zero or as empty.
pub struct Fields(pub Bytes);

impl Message {
    pub fn number(self, field: u64, number: u64) -> Self {
        self.varint((field << 3) | VARINT).varint(number)
    }

    pub fn bytes(self, field: u64, bytes: &[u8]) -> Self {
        let mut message = self
            .varint((field << 3) | LENGTH_DELIMITED)
            .varint(bytes.len() as u64);
        message.0.extend_from_slice(bytes);
        message
    }

    pub fn nested(self, field: u64, inner: &Self) -> Self {
        self.bytes(field, &inner.0)
    }

    pub fn encoded(&self) -> &[u8] {
        &self.0
    }

    fn varint(mut self, mut number: u64) -> Self {
        while number >= 0x80 {
            self.0.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        self.0.push(number.to_le_bytes()[0]);
        self
    }
}

impl Fields {
    pub fn number(&self, field: u64) -> Result<u64> {
        Ok(self.find(field)?.0)
    }

    pub fn bytes(&self, field: u64) -> Result<Bytes> {
        Ok(self.find(field)?.1)
    }

    pub fn nested(&self, field: u64) -> Result<Self> {
        self.bytes(field).map(Self)
    }

    /// Returns the number that follows the field's first tag, and the bytes that follow if that number is a length.
    fn find(&self, field: u64) -> Result<(u64, Bytes)> {
        let mut rest = self.0.clone();
        while !rest.is_empty() {
            let tag = take_varint(&mut rest)?;
            let number = take_varint(&mut rest)?;
            let len = match tag & 0b111 {
                VARINT => 0,
                LENGTH_DELIMITED => usize::try_from(number)?,
                other => {
                    return Err(format!("a reply of etcd has the unknown wire type {other}").into());
                }
            };
            if len > rest.len() {
                return Err("a reply of etcd ends within a field".into());
            }
            let bytes = rest.split_to(len);
            if tag >> 3 == field {
                return Ok((number, bytes));
            }
        }
        Ok((0, Bytes::new()))
    }
}

fn take_varint(rest: &mut Bytes) -> Result<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = rest.try_get_u8()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err("a reply of etcd has a number of more than 64 bits".into())
}
