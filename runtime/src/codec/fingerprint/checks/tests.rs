#![expect(dead_code, reason = "only the schemas of these types matter")]

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::codec::fingerprint::shape;

/// A type that rejects every sample value.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
struct Iban;

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.starts_with("DE").then_some(Self).ok_or("no country")
    }
}

/// A type that accepts only strings of one length.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Code<const LEN: usize>;

impl<const LEN: usize> TryFrom<String> for Code<LEN> {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        (text.len() == LEN).then_some(Self).ok_or("wrong length")
    }
}

#[derive(Deserialize)]
struct Transfer<T> {
    #[serde(alias = "account")]
    to: Iban,
    amount: T,
}

#[derive(Deserialize)]
enum Event<T> {
    #[serde(alias = "Begun")]
    Opened,
    Paid {
        to: Iban,
        amount: T,
    },
}

#[derive(Deserialize)]
enum Entry<T> {
    Coded(Code<7>, Transfer<u8>, T),
}

#[derive(Deserialize)]
enum Tree<T> {
    Fork(Box<Self>, Box<Self>, T),
    Leaf,
}

fn digest<T: DeserializeOwned>() -> Digest {
    Digest::of(&Shape::of::<T>())
}

fn check<T: DeserializeOwned>() -> Vec<u8> {
    Checks::new("test", &[Shape::of::<T>()]).init.into()
}

#[track_caller]
fn only_the_check_differs<A: DeserializeOwned, B: DeserializeOwned>() {
    assert_eq!(shape::<A>(), shape::<B>());
    assert!(digest::<A>().is_complete && digest::<B>().is_complete);
    assert!(!Check(&check::<A>()).agrees_with(Check(&check::<B>())));
}

#[test]
fn a_changed_field_is_noticed_wherever_the_key_misses_it() {
    type Deep<T> = Option<Option<Vec<Vec<Vec<Vec<Vec<Vec<Vec<Vec<Vec<Vec<Vec<Vec<T>>>>>>>>>>>>>>;
    type Codes<T> = (Code<5>, Option<Iban>, (Code<26>, Code<2>), T);
    only_the_check_differs::<Transfer<u32>, Transfer<i32>>();
    only_the_check_differs::<Vec<Event<u32>>, Vec<Event<i32>>>();
    only_the_check_differs::<BTreeMap<Iban, u32>, BTreeMap<Iban, i32>>();
    only_the_check_differs::<Codes<u32>, Codes<i32>>();
    only_the_check_differs::<Deep<u32>, Deep<i32>>();
    only_the_check_differs::<Transfer<Tree<u32>>, Transfer<Tree<i32>>>();
    only_the_check_differs::<Transfer<(Duration, u32)>, Transfer<(Duration, i32)>>();
    // A key follows the first variant of both enums, and then the second of both.
    only_the_check_differs::<Result<Result<(), u32>, ()>, Result<Result<(), i32>, ()>>();
    type Swapped<A, B> = Transfer<(Result<A, ()>, Result<B, ()>)>;
    only_the_check_differs::<Swapped<u32, i32>, Swapped<i32, u32>>();
}

#[test]
fn types_with_the_same_encoding_have_the_same_check() {
    assert_eq!(check::<Transfer<Vec<Tree<u8>>>>(), check::<Transfer<VecDeque<Box<Tree<u8>>>>>());
    assert_eq!(check::<Transfer<(Code<5>, u8)>>(), check::<Transfer<(Code<9>, u8)>>());
    let parts = Checks::new("test", &[Shape::of::<Code<5>>(), Shape::of::<u8>()]);
    assert_eq!(*parts.init, check::<(Code<5>, u8)>());
}

#[test]
fn elements_after_one_that_accepts_no_sample_are_reported_as_hidden() {
    assert!(!digest::<Entry<u32>>().is_complete);
    assert!(digest::<(u32, Iban)>().is_complete);
}

#[test]
fn a_method_that_its_key_covers_has_no_check() {
    assert!(check::<(String, Vec<u64>, Duration, crate::AnyPid)>().is_empty());
}

/// A check that is computed by hand, as the module `digest` specifies it.
#[test]
fn checks_have_golden_bytes() {
    let node = |word: &str, parts: &[[u8; 8]]| {
        xxh3_64(&[word.as_bytes(), b" ", &parts.concat()].concat()).to_le_bytes()
    };
    let text = node("visit_string", &[]);
    let number = node("visit_u32", &[]);
    let transfer = node("Transfer{account,to,amount}", &[text, text, number]);
    let fixed = node("", &[transfer, node("unit", &[])]);
    let args = [Shape::of::<Transfer<u32>>()];
    let checks = Checks::new("test", &[]);
    let checks = checks.with_method("pay", &args, &Shape::of::<()>());
    assert_eq!(Checks::method(Some(&checks), 0).0, fixed);
    assert_eq!(format!("{:016x}", u64::from_be_bytes(fixed)), "a07a8c95684d3754");
}

/// The candidates decide which tuple elements are reached, and so what other builds compute.
#[test]
fn samples_are_the_same_in_every_build() {
    let mut samples = super::super::Samples::default();
    let mut texts = Vec::new();
    loop {
        samples.rewind();
        texts.push(samples.text());
        if !samples.advance(0) {
            break;
        }
    }
    assert_eq!(
        (texts.len(), xxh3_64(texts.join(" ").as_bytes())),
        (204, 5_390_374_045_657_069_480)
    );
}
