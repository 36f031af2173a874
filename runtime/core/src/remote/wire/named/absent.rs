//! Takes the place of the MessagePack codec in a build without the feature `named-values`.
//!
//! Every crate that stores values enables that feature, so a node that stores or reads one never gets here.

pub(crate) struct Named {
    pub(crate) bytes: Vec<u8>,
    pub(crate) loses_some: bool,
}

fn absent<T>() -> Result<T, String> {
    Err("this build stores no values: enable the feature `registry` of `starlings-core`".to_owned())
}

pub(crate) fn encode<T: ?Sized>(_value: &T) -> Result<Named, String> {
    absent()
}

pub(crate) fn encode_unchecked<T: ?Sized>(_value: &T) -> Result<Vec<u8>, String> {
    absent()
}

pub(super) fn decode<T>(_bytes: &[u8]) -> Result<T, String> {
    absent()
}

pub(crate) fn check_complete<T>(bytes: &[u8]) -> Result<(), String> {
    decode::<T>(bytes).map(drop)
}
