//! One error type for the positional encoding, in place of postcard's, which depend on its input and output.

use std::convert::Infallible;

use postcard::{DecodeError, DeserializerError, SerializerError, UnexpectedEnd};

/// Why a message cannot be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WireError {
    /// The message cannot leave its node, or its type needs a self-describing format.
    #[error("the encoding does not support this type")]
    WontImplement,
    /// A sequence or a map did not give its length in advance.
    #[error("the length of a sequence is not known in advance")]
    SerializeSeqLengthUnknown,
    /// The type's `Serialize` failed.
    #[error("the type's `Serialize` failed")]
    SerdeSerCustom,
    /// The bytes end before the value does.
    #[error("the bytes end before the value does")]
    DeserializeUnexpectedEnd,
    /// The bytes are no value of the type, some are left over, or the value is nested too deeply.
    #[error("the bytes are not a valid encoding of the type")]
    DeserializeBadEncoding,
    /// A number, a `bool`, an `Option` or a text is malformed.
    #[error("the bytes have a malformed number, `bool`, `Option` or text")]
    DeserializeBadValue,
    /// The type's `Deserialize` failed.
    #[error("the type's `Deserialize` refused the value")]
    SerdeDeCustom,
}

impl From<UnexpectedEnd> for WireError {
    fn from(_: UnexpectedEnd) -> Self {
        Self::DeserializeUnexpectedEnd
    }
}

impl From<SerializerError<Infallible, Infallible>> for WireError {
    #[cold]
    fn from(error: SerializerError<Infallible, Infallible>) -> Self {
        if error == SerializerError::SeqLengthUnknown {
            Self::SerializeSeqLengthUnknown
        } else {
            Self::SerdeSerCustom
        }
    }
}

impl<E: Into<Self>> From<DeserializerError<E, Infallible>> for WireError {
    #[cold]
    fn from(error: DeserializerError<E, Infallible>) -> Self {
        match error {
            DeserializerError::Decode(DecodeError::Pop(error)) => error.into(),
            DeserializerError::Decode(_) => Self::DeserializeBadValue,
            DeserializerError::Custom(_) => Self::SerdeDeCustom,
            DeserializerError::UnsupportedDeserAny
            | DeserializerError::UnsupportedDeserIdent
            | DeserializerError::UnsupportedDeserIgnoredAny => Self::WontImplement,
            DeserializerError::TrailingBytes | _ => Self::DeserializeBadEncoding,
        }
    }
}
