use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU8;
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use super::*;
use crate::pid::AnyPid;
use crate::reason::ExitReason;

/// Sends each of the values twice, and returns the verdict for their type.
#[track_caller]
fn travel<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static>(values: &[T]) -> Verdict {
    let trip = RoundTrip::new();
    for value in values.iter().chain(values) {
        let mut bytes = vec![9];
        trip.append(value, &mut bytes).unwrap();
        assert_eq!(bytes[1..], postcard::to_vec(value).unwrap());
        assert_eq!(codec::decode::<T>(&bytes[1..]).as_ref(), Ok(value));
    }
    trip.0.into_inner().unwrap()
}

#[track_caller]
fn always<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static>(values: &[T]) {
    let verdict = travel(values);
    assert!(matches!(verdict, Verdict::Always), "{verdict:?}");
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Tree {
    Node(Box<Self>, Box<Self>),
    Many { all: Vec<Self>, named: BTreeMap<String, Self> },
    Leaf(u8),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct List {
    rest: Option<Box<Self>>,
}

/// A type with serde attributes that still survives the round trip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all(serialize = "camelCase", deserialize = "snake_case"))]
enum Renamed {
    #[serde(alias = "one", alias = "a_first")]
    TheFirst,
    TheSecond(#[serde(skip)] u8, Result<u8, String>),
    #[serde(skip)]
    #[expect(dead_code, reason = "it stands behind all that are sent")]
    None,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Attributes {
    #[serde(skip, default = "seven")]
    local: u8,
    #[serde(rename = "x", alias = "y", default)]
    number: u8,
    #[serde(with = "serde_bytes")]
    bytes: Vec<u8>,
}

fn seven() -> u8 {
    7
}

#[test]
fn usual_types_are_checked_once() {
    let leaf = || Box::new(Tree::Leaf(1));
    let many = Tree::Many { all: vec![*leaf()], named: [("a".into(), *leaf())].into() };
    always(&[Tree::Node(leaf(), Box::new(many)), Tree::Leaf(2)]);
    always(&[List { rest: Some(Box::new(List { rest: None })) }, List { rest: None }]);
    always(&[Renamed::TheFirst, Renamed::TheSecond(0, Err("no".to_owned()))]);
    always(&[Attributes { local: 7, number: 1, bytes: vec![2] }]);
    always(&[(0..100).map(|n| (n, HashSet::from([n]))).collect::<HashMap<u8, _>>()]);
    always(&[(Duration::MAX, PathBuf::from("/"), NonZeroU8::MAX)]);
    always(&[(IpAddr::from([1; 4]), SocketAddr::from(([1; 16], 1)), 'x', 1.5, i128::MIN)]);
    always::<Option<Result<(), Vec<Option<u8>>>>>(&[None, Some(Ok(())), Some(Err(vec![None]))]);
    always(&[ExitReason::Normal, ExitReason::error("no")]);
    always(&["<a@h#1.7>".parse::<AnyPid>().unwrap()]);
}

/// An id of 16 bytes, and a date. Each accepts only its own format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Dated {
    Id(#[serde(with = "serde_bytes")] [u8; 16]),
    On(Date),
    Both(#[serde(with = "serde_bytes")] [u8; 16], Date),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Date(String);

impl TryFrom<String> for Date {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text.len() == 10 && text.starts_with("20") { Ok(Self(text)) } else { Err(text) }
    }
}

impl From<Date> for String {
    fn from(date: Date) -> Self {
        date.0
    }
}

/// Goal: common types that validate their input need no check for each value.
#[test]
fn ids_and_dates_can_be_made_up() {
    let date = || Date("2026-12-21".to_owned());
    always(&[Dated::Id([1; 16]), Dated::On(date()), Dated::Both([2; 16], date())]);
}

/// Rejects every sample.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
struct Id(u64);

impl TryFrom<u64> for Id {
    type Error = u64;

    fn try_from(id: u64) -> Result<Self, u64> {
        if id > 1000 { Ok(Self(id)) } else { Err(id) }
    }
}

impl From<Id> for u64 {
    fn from(id: Id) -> Self {
        id.0
    }
}

/// Goal: a type that rejects the samples is checked as the program sends it, and only when a value makes a new choice.
#[test]
fn choices_that_came_back_are_known() {
    let ids = (1001..1100).map(|id| (Id(id), Renamed::TheFirst)).collect::<HashMap<_, _>>();
    let Verdict::Learning(known) = travel(&[HashMap::new(), ids.clone()]) else { panic!() };
    let are_known = |value: &HashMap<Id, Renamed>| {
        let mut choices = Choices::of(Some(&known));
        codec::append_observed(value, &mut Vec::new(), &mut choices, LEVELS_MAX).unwrap();
        choices.are_known
    };
    assert!(are_known(&ids) && are_known(&HashMap::new()));
    assert!(!are_known(&[(Id(2000), Renamed::TheSecond(0, Ok(1)))].into()));
}
