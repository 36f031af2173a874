use std::collections::HashMap;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::services::{NAMED_FORM, decode_kept, encode_named};

use super::aliases::resolve;
use super::container::{Container, Entry};
use super::outline::Outline;
use super::unknown::UnknownFields;

/// Encodes a value whose fields are in the given order.
macro_rules! value {
    ({ $($name:ident: $value:tt),* }) => {
        Container {
            is_array: false,
            entries: vec![$(Entry { name: stringify!($name).to_owned(), value: value!($value) }),*],
        }.encode()
    };
    ([$($value:tt),*]) => {
        Container { is_array: true, entries: vec![$(Entry { name: String::new(), value: value!($value) }),*] }.encode()
    };
    ($value:expr) => { Bytes::from(encode_named(&$value).unwrap()) };
}

/// Loads a state, commits each change, and returns the last state.
fn after<T: Serialize + DeserializeOwned>(stored: &[u8], changes: &[fn(&mut T)]) -> Bytes {
    let error_of = |bytes: &[u8]| decode_kept::<T>(bytes, NAMED_FORM).err();
    let read = |bytes: &[u8]| Outline::of(&decode_kept::<T>(bytes, NAMED_FORM)?);
    let mut state = match error_of(stored) {
        Some(error) => resolve(stored, error, &error_of).unwrap(),
        None => stored.to_vec(),
    };
    let mut actor: T = decode_kept(&state, NAMED_FORM).unwrap();
    let removed = ["fax", "card.fax", "card"];
    let mut unknown = UnknownFields::find(&state, &read(&state).unwrap(), &removed, &read);

    for change in [(|_| ()) as fn(&mut T)].iter().chain(changes) {
        change(&mut actor);
        state = encode_named(&actor).unwrap();
        if let Some(fields) = unknown {
            let merged = fields.merge(state, &read).unwrap();
            (state, unknown) = (merged.state, merged.unknown);
        }
    }
    state.into()
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Card {
    #[serde(default, alias = "no", alias = "nr")]
    id: u8,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Wallet {
    #[serde(alias = "visa", skip_serializing_if = "Option::is_none")]
    card: Option<Card>,
    #[serde(rename = "spare", skip_serializing_if = "is_blank")]
    second: Card,
    #[serde(skip_serializing_if = "HashMap::is_empty")]
    all: HashMap<String, Card>,
    #[serde(skip_serializing, rename = "legacy")]
    _legacy: u8,
}

fn is_blank(card: &Card) -> bool {
    card.id == 0
}

#[derive(Serialize, Deserialize)]
struct Flat<T> {
    own: u8,
    #[serde(flatten)]
    rest: T,
}

#[test]
fn only_ignored_fields_outside_of_collections_are_kept_unless_they_are_removed() {
    let stored = value!({ new: [1], fax: 1, legacy: 1, visa: { no: 1, pin: 2, fax: 3 }, all: { a: { id: 1, pin: 2 } } });
    let kept = value!({ new: [1], card: { id: 1, pin: 2 }, all: { a: { id: 1 } } });
    assert_eq!(after::<Wallet>(&stored, &[]), kept);
}

#[test]
fn a_cleared_value_does_not_return() {
    let stored = value!({ card: { id: 1, pin: 2 }, all: { a: { id: 1 } }, new: 1 });
    let clear: fn(&mut Wallet) = |wallet| *wallet = Wallet::default();
    assert_eq!(after(&stored, &[clear]), value!({ new: 1 }));
    let refilled = after(&stored, &[clear, |wallet| wallet.card = Some(Card { id: 1 })]);
    assert_eq!(refilled, value!({ new: 1, card: { id: 1 } }));
}

#[test]
fn a_struct_that_is_skipped_for_its_default_keeps_its_fields() {
    let stored = value!({ spare: { id: 0, pin: 2 } });
    let fill: fn(&mut Wallet) = |wallet| wallet.second.id = 1;
    assert_eq!(after::<Wallet>(&stored, &[]), stored);
    assert_eq!(after(&stored, &[fill]), value!({ spare: { pin: 2, id: 1 } }));
    assert_eq!(
        after(&stored, &[fill, |wallet| wallet.second.id = 0]),
        value!({ spare: { pin: 2 } })
    );
}

#[test]
fn flattened_structs_keep_fields_and_flattened_maps_own_them() {
    let stored = value!({ own: 1, card: { id: 1, pin: 2 }, new: 1 });
    assert_eq!(after::<Flat<Wallet>>(&stored, &[]), stored);
    let rest = value!({ own: 1, new: 1 });
    assert_eq!(after::<Flat<Wallet>>(&stored, &[|flat| flat.rest.card = None]), rest);
    assert_eq!(
        after::<Flat<HashMap<String, u8>>>(&rest, &[|flat| flat.rest.clear()]),
        value!({ own: 1 })
    );
    let aliased = value!({ own: 1, no: 1, new: 1 });
    assert_eq!(after::<Flat<Option<Card>>>(&aliased, &[|flat| flat.rest = None]), rest);
}

#[test]
fn fields_end_with_their_variant_in_every_representation() {
    macro_rules! check {
        ([$($option:meta),*], $other:ident, $stored:tt, $doubled:tt) => {{
            #[derive(Serialize, Deserialize)]
            #[serde($($option),*)]
            enum Plan {
                Trial { #[serde(alias = "no")] id: u8 },
                Paid { $other: u8 },
            }
            let stored = value!($stored);
            let back: fn(&mut Plan) = |plan| *plan = Plan::Trial { id: 1 };
            assert_eq!(after(&stored, &[|plan| *plan = Plan::Trial { id: 2 }, back]).len(), stored.len());
            assert_eq!(after(&stored, &[|plan| *plan = Plan::Paid { $other: 1 }, back]), value!(Plan::Trial { id: 1 }));
            assert_eq!(after::<Plan>(&value!($doubled), &[]), stored);
        }};
    }
    check!([], id, { Trial: { id: 1, new: 2 } }, { Trial: { no: 0, id: 1, new: 2 } });
    check!([tag = "t"], id, { t: "Trial", id: 1, new: 2 }, { t: "Trial", no: 0, id: 1, new: 2 });
    check!([tag = "t", content = "c"], id, { t: "Trial", c: { id: 1, new: 2 } }, { t: "Trial", c: { no: 0, id: 1, new: 2 } });
    check!([untagged], sum, { id: 1, new: 2 }, { no: 0, id: 1, new: 2 });
}

#[test]
fn a_renamed_tuple_variant_keeps_the_fields_of_its_structs() {
    #[derive(Serialize, Deserialize)]
    enum Payment {
        #[serde(alias = "Old")]
        New(u8, Card),
    }
    let stored = value!({ Old: [1, { id: 1, pin: 2 }] });
    assert_eq!(after::<Payment>(&stored, &[]), value!({ New: [1, { id: 1, pin: 2 }] }));
}

#[test]
fn the_later_of_two_names_wins_unless_it_is_a_kept_none() {
    for stored in [value!({ no: 0, id: 5 }), value!({ id: 0, no: 5 }), value!({ no: 0, nr: 5 })] {
        assert_eq!(after::<Card>(&stored, &[]), value!({ id: 5 }));
    }
    let stored = value!({ own: 1, visa: { no: 0, id: 1, pin: 2 }, card: (), spare: { no: 0, id: 3 }, id: 4, no: 5 });
    let merged = value!({ own: 1, card: { id: 1, pin: 2 }, spare: { id: 3 }, id: 4, no: 5 });
    assert_eq!(after::<Flat<Wallet>>(&stored, &[]), merged);
}

#[test]
fn fields_that_contain_a_duplicate_are_not_taken_for_aliases() {
    #[derive(Serialize, Deserialize)]
    struct Pair {
        id: Card,
        other: Card,
    }
    let stored = value!({ id: { no: 0, id: 1 }, other: { no: 0, id: 2 } });
    assert_eq!(after::<Pair>(&stored, &[]), value!({ id: { id: 1 }, other: { id: 2 } }));
}

#[test]
fn containers_of_every_width_are_encoded_as_they_were_parsed() {
    for len in [0, 15, 16, 31, 32, 255, 256, 65_536] {
        for stored in [value!(vec![0; len]), value!(HashMap::from([("a".repeat(len), 0)]))] {
            assert_eq!(Container::parse(&stored).unwrap().encode(), stored);
        }
    }
}
