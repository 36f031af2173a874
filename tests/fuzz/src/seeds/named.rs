//! Seeds in the named encoding.

use serde_bytes::ByteBuf;
use starlings_runtime::internal::fuzzing::named;
use starlings_runtime::internal::services::encode_named;

use super::encoded;
use crate::targets::named::{
    Line, Order, Payment, Value, evolving_arguments, marked_arguments, stored_as,
};

fn line(discount: Option<Option<u8>>) -> Line {
    Line::Bundle { lines: vec![Line::Empty, Line::Count(-300), Line::Pair('ä', 0.5)], discount }
}

fn value() -> Value {
    Value::List(vec![
        Value::Nil,
        Value::Bool(true),
        Value::Integer(-70_000),
        Value::Float(1.5),
        Value::Bytes(ByteBuf::from([0xff, 0])),
        Value::Map([("key".to_owned(), Value::Text("text".to_owned()))].into()),
    ])
}

fn order(payment: Payment) -> Order {
    let extra = [("gift".to_owned(), value())].into();
    Order { id: 7, note: Some("soon".to_owned()), lines: vec![line(None)], payment, extra }
}

fn card() -> Payment {
    Payment::Card { number: "42".to_owned() }
}

/// One value of each type.
pub fn stored() -> Vec<Vec<u8>> {
    let values =
        [encode_named(&order(card())), encode_named(&line(Some(Some(5)))), encode_named(&value())];
    values.map(|value| value.expect("a value")).into()
}

/// Arguments that are all marked, and a marked one between two in postcard.
pub fn marked() -> Vec<Vec<u8>> {
    let all = [named::marked(&line(None)), named::marked(&order(card())), named::marked(&3_u32)];
    let order = named::marked(&order(Payment::Cash)).expect("a value");
    vec![
        all.map(|value| value.expect("a value")).concat(),
        [encoded(&line(Some(None))), order, encoded(&3_u32)].concat(),
    ]
}

/// A message with all arguments, one with only the required argument, and one whose `Some(None)` needs postcard.
pub fn evolving() -> Vec<Vec<u8>> {
    let line = |discount| named::evolving("line", &line(discount)).expect("a value");
    let order = named::evolving("order", &order(card())).expect("a value");
    let count = named::evolving("count", &3_u32).expect("a value");
    vec![[line(Some(Some(5))), order, count].concat(), line(None), line(Some(None))]
}

/// Checks that the targets decode their seeds.
pub(super) fn check() {
    let stored = stored();
    assert!(stored_as::<Order>(&stored[0]));
    assert!(stored_as::<Line>(&stored[1]));
    assert!(stored_as::<Value>(&stored[2]));
    for arguments in marked() {
        assert!(marked_arguments(&arguments), "{arguments:?}");
    }
    for message in evolving() {
        assert!(evolving_arguments(&message), "{message:?}");
    }
}
