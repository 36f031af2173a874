//! Describes how a build defines a method, so that a build that defines it differently can [compare](comparison) the two.
//!
//! A definition is sent to other nodes and recorded in the schema lock, so its types are append-only. It leaves out the names
//! of structs and enums, which may change freely.

pub(crate) mod comparison;
#[cfg(feature = "named-values")]
mod values;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::fingerprint::Shape;

/// The index of a type in its [`TypeGraph`].
pub(super) type TypeIndex = usize;

/// The arguments and the reply of a method, of `init` or of a function.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub(crate) method: String,
    /// Whether the actor has `evolve = true`.
    pub(crate) is_lenient: bool,
    pub(super) arguments: Vec<Argument>,
    pub(super) reply: TypeGraph,
}

/// A [`Definition`] as it is sent. It is decoded only if it differs from the local one.
#[derive(Debug)]
pub(crate) struct EncodedDefinition {
    pub(crate) bytes: Box<[u8]>,
    pub(crate) hash: u64,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Argument {
    pub(super) name: String,
    pub(super) types: TypeGraph,
}

/// A type, followed by the types that it contains. They refer to each other by index, so recursive types are finite.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TypeGraph(pub(super) Vec<Type>);

/// What a type's `Deserialize` asks for.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Type {
    /// A type that asks the data what it is, such as a tagged enum, or a part that cannot be reached.
    Opaque,
    Unit,
    Bool,
    Integer {
        is_signed: bool,
        bits: u8,
    },
    Float {
        bits: u8,
    },
    Char,
    Text,
    Bytes,
    Option(TypeIndex),
    List(TypeIndex),
    Map(TypeIndex, TypeIndex),
    Tuple(Vec<TypeIndex>),
    /// A struct without named fields. Only its name says what its content means.
    Newtype(String, TypeIndex),
    Struct(Members),
    Enum(Members),
}

/// The fields of a struct, or the variants of an enum.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Members {
    pub(super) known: Vec<Member>,
    /// Whether an unknown name is accepted: without `deny_unknown_fields`, or with `#[serde(other)]`.
    pub(super) is_open: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Member {
    /// A field's name and its aliases, which serde does not tell apart. An alias of a variant is a member of its own.
    pub(super) names: Vec<String>,
    pub(super) content: TypeIndex,
    /// Whether this field is known to have `#[serde(default)]`.
    pub(super) has_default: bool,
}

impl Definition {
    pub(crate) fn trace(
        method: &str,
        is_lenient: bool,
        arguments: &mut dyn Iterator<Item = (&str, &Shape)>,
        reply: &Shape,
    ) -> Self {
        let arguments = arguments
            .map(|(name, shape)| Argument { name: name.to_owned(), types: shape.type_graph() });
        Self {
            method: method.to_owned(),
            is_lenient,
            arguments: arguments.collect(),
            reply: reply.type_graph(),
        }
    }

    /// Returns `None` if the bytes are malformed, or come from a release that describes more kinds of types.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        super::decode(bytes).ok()
    }

    /// Returns the bytes that [`Definition::decode`] reads.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let encoded = super::append(self, &mut bytes);
        debug_assert!(encoded.is_ok(), "a definition is flat, and has only derived types");
        bytes
    }
}

impl EncodedDefinition {
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Self { hash: xxh3_64(&bytes), bytes: bytes.into() }
    }
}

impl TypeGraph {
    /// A peer's graph may have an index that leads nowhere, which counts as opaque.
    pub(super) fn at(&self, index: TypeIndex) -> &Type {
        self.0.get(index).unwrap_or(&Type::Opaque)
    }

    /// Whether a value may contain a `Some(None)` or a `Some(())`, and is then encoded by position.
    pub(super) fn has_nested_option(&self) -> bool {
        let is_nil = |mut index| {
            for _ in 0..self.0.len() {
                let Type::Newtype(_, content) = self.at(index) else { break };
                index = *content;
            }
            matches!(self.at(index), Type::Option(_) | Type::Unit)
        };
        self.0.iter().any(|part| matches!(part, Type::Option(content) if is_nil(*content)))
    }
}

#[cfg(test)]
#[cfg(feature = "named-values")]
mod tests;
