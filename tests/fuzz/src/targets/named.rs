//! The named encoding: stored values, marked arguments, and the arguments of evolving messages.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use starlings_runtime::internal::fuzzing::named::{
    self, find_evolving, take_argument, take_evolving,
};
use starlings_runtime::internal::services::{NAMED_FORM, decode_kept, encode_named};

/// A type with the serde attributes that need field names.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) id: u64,
    #[serde(default, alias = "remark", skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
    pub(crate) lines: Vec<Line>,
    pub(crate) payment: Payment,
    #[serde(flatten)]
    pub(crate) extra: BTreeMap<String, Value>,
}

/// A recursive type with every kind of variant, which postcard can carry too.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Line {
    Empty,
    Count(i128),
    Pair(char, f32),
    Bundle { lines: Vec<Line>, discount: Option<Option<u8>> },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
pub(crate) enum Payment {
    Cash,
    Card { number: String },
}

/// Accepts nearly every MessagePack value.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Value {
    Nil,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(String),
    List(Vec<Value>),
    Bytes(ByteBuf),
    Map(BTreeMap<String, Value>),
}

/// Reads the input as a stored value of several types.
pub fn stored(bytes: &[u8]) {
    stored_as::<Order>(bytes);
    stored_as::<Line>(bytes);
    stored_as::<Value>(bytes);
}

/// Returns whether the input is a `T`.
pub(crate) fn stored_as<T: Serialize + DeserializeOwned + Debug>(bytes: &[u8]) -> bool {
    let Ok(value) = decode_kept::<T>(bytes, NAMED_FORM) else { return false };
    match encode_named(&value) {
        Ok(again) => {
            assert_same(&value, decode_kept(&again, NAMED_FORM).ok());
            assert!(named::is_complete::<T>(&again), "{value:?} is not read completely");
        }
        // The input may have used a flatter representation than the encoder does.
        Err(why) => assert!(why.contains("nested too deeply"), "{why}"),
    }
    true
}

/// Reads the input as the arguments of a method.
pub fn marked(bytes: &[u8]) {
    marked_arguments(bytes);
}

/// Returns whether the input is a line, an order and a number, each of them marked or not.
pub(crate) fn marked_arguments(mut bytes: &[u8]) -> bool {
    argument::<Line>(&mut bytes) && argument::<Order>(&mut bytes) && argument::<u32>(&mut bytes)
}

fn argument<T: Serialize + DeserializeOwned + Debug + 'static>(bytes: &mut &[u8]) -> bool {
    let Some(value) = take_argument::<T>(bytes) else { return false };
    // The sender refuses a value that would arrive changed, such as `Some(None)`.
    if let Some(again) = named::marked(&value) {
        let again = [&again[..], b"next"].concat();
        let mut rest = &again[..];
        assert_same(&value, take_argument(&mut rest));
        assert_eq!(rest, b"next");
    }
    true
}

/// Reads the input as an evolving message, and as a stream of evolving replies.
pub fn evolving(bytes: &[u8]) {
    let mut rest = bytes;
    while take_evolving::<Value>(&mut rest).is_some() {}
    evolving_arguments(bytes);
}

/// Returns whether the input has a required argument, and no invalid one.
pub(crate) fn evolving_arguments(bytes: &[u8]) -> bool {
    let line = find_evolving::<Line>("line", bytes);
    let order = find_evolving::<Option<Order>>("order", bytes);
    let count = find_evolving::<Option<u32>>("count", bytes);
    let (Some(line), Some(order), Some(count)) = (line, order, count) else { return false };
    let arguments = [
        named::evolving("count", &count),
        named::evolving("unknown", &"text"),
        named::evolving("order", &order),
        named::evolving("line", &line),
    ];
    // The sender refuses a value that is nested too deeply.
    if let Some(arguments) = arguments.into_iter().collect::<Option<Vec<_>>>() {
        let again = arguments.concat();
        assert_same(&line, find_evolving("line", &again));
        assert_same(&order, find_evolving("order", &again));
        assert_same(&count, find_evolving("count", &again));
    }
    true
}

/// Compares the printed values, because a NaN is not equal to itself.
fn assert_same<T: Debug>(value: &T, again: Option<T>) {
    assert_eq!(format!("{again:?}"), format!("{:?}", Some(value)), "encoded again");
}
