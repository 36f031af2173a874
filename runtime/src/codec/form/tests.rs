use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

use super::*;

/// Stores `value`, and reads it back as a `T`.
fn read<T: DeserializeOwned>(value: &(impl Serialize + ?Sized)) -> Result<T, String> {
    let (bytes, form) = encode_kept(value)?;
    assert_eq!(bytes, postcard::to_vec(value).unwrap(), "its bytes do not depend on its form");
    decode_kept(&bytes, form)
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Op {
    Nothing,
    Add(i64),
    Move { x: f64, y: f64 },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct User {
    name: String,
    ops: Vec<Op>,
    tags: BTreeMap<char, Option<u8>>,
}

#[derive(Serialize)]
struct UserRef<'a> {
    name: &'a str,
    ops: &'a [Op],
    tags: &'a BTreeMap<char, Option<u8>>,
}

fn user() -> User {
    let ops = vec![Op::Nothing, Op::Add(-5), Op::Move { x: 1.0, y: 2.0 }];
    User { name: "Jo".to_owned(), ops, tags: [('a', None), ('b', Some(7))].into() }
}

#[test]
fn value_is_read_as_what_it_was() {
    let user = user();
    assert_eq!(read(&user), Ok(user.clone()));
    let shown = UserRef { name: &user.name, ops: &user.ops, tags: &user.tags };
    assert_eq!(read(&shown), Ok(user.clone()));
    assert_eq!(read(&7_i32), Ok(7_i64), "an integer can be read with another width");
    assert_eq!(read(&300_usize), Ok(300_u16));
    assert_eq!(read("text"), Ok("text".to_owned()));
    assert_eq!(read(&[1_u8, 2][..]), Ok(vec![1_u8, 2]));
    assert_eq!(read(&bytes::Bytes::from_static(&[1, 2])), Ok(vec![1_u8, 2]));
    assert_eq!(read(&vec![1_u8, 2]), Ok(bytes::Bytes::from_static(&[1, 2])));
    assert_eq!(read(&()), Ok(()));
    assert_eq!(read(&(1_u8, true, 2.0_f32, i8::MIN)), Ok((1_u8, true, 2.0_f32, i8::MIN)));
}

#[test]
fn value_is_not_read_as_another_type() {
    let refused = |read: Result<(), String>| assert!(read.is_err());
    refused(read::<u32>(&7_i32).map(drop));
    refused(read::<i64>(&7_u64).map(drop));
    refused(read::<u8>(&true).map(drop));
    refused(read::<bool>(&1_u8).map(drop));
    refused(read::<i8>(&1_u8).map(drop));
    refused(read::<Vec<u8>>("text").map(drop));
    refused(read::<Option<u8>>(&[1_u8, 7]).map(drop));
    refused(read::<(u8, u8)>(&Some(7_u8)).map(drop));
    refused(read::<[u8; 4]>(&1.0_f32).map(drop));
    refused(read::<u32>(&Op::Nothing).map(drop));
    refused(read::<User>(&("Jo", [0_u8; 0], [0_u8; 0])).map(drop));
    refused(read::<u8>(&()).map(drop));
    refused(read::<()>(&1_u8).map(drop));
}

#[derive(Debug, PartialEq, Deserialize)]
enum Other {
    Zero,
    One(i64),
}

/// The variant that is written has one name for writing and another one for reading.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Renamed {
    #[serde(alias = "first", alias = "prime")]
    First,
    #[serde(rename(serialize = "two", deserialize = "second"))]
    Second,
    Third,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Shifted {
    #[serde(skip)]
    #[expect(dead_code, reason = "it shifts what follows")]
    Local,
    Add(i64),
    Remove(i64),
}

#[test]
fn variant_is_read_as_that_or_not_at_all() {
    for renamed in [Renamed::First, Renamed::Second, Renamed::Third] {
        assert_eq!(read(&renamed), Ok(renamed.clone()));
    }
    let other = read::<Other>(&Op::Add(5)).unwrap_err();
    assert!(other.contains("different type than `Other`"), "{other}");
    let shifted = read::<Shifted>(&Shifted::Add(5)).unwrap_err();
    assert!(shifted.contains("`Shifted::Add`") && shifted.contains("#[serde(skip)]"), "{shifted}");
    assert!(read::<Shifted>(&Shifted::Remove(5)).is_err());
    assert!(read::<Vec<Shifted>>(&[Shifted::Add(5), Shifted::Add(6)]).is_err());
}

#[test]
fn what_is_for_formats_with_names_says_so() {
    #[derive(Serialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    }
    let left_out = encode_kept(&Sparse { note: None }).unwrap_err();
    assert!(left_out.contains("`Sparse`") && left_out.contains("`note`"), "{left_out}");
    assert!(encode_kept(&Sparse { note: Some(1) }).is_ok());

    struct Any;
    impl<'de> Deserialize<'de> for Any {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_any(serde::de::IgnoredAny).map(|_| Self)
        }
    }
    let any = read::<Any>(&7).map(drop).unwrap_err();
    assert!(any.contains("deserialize_any"), "{any}");
}

/// A value that was written as raw bytes, or by an older build, has no form, and is read without a check.
#[test]
fn value_without_a_form_is_read_by_its_bytes() {
    assert_eq!(decode_kept::<u32>(&[14], 0), Ok(14));
    assert_eq!(decode_kept::<i32>(&[14], 0), Ok(7));
    assert!(decode_kept::<i32>(&[14, 0], 0).is_err());
    let (bytes, form) = encode_kept(&7_i32).unwrap();
    assert!(form != 0 && decode_kept::<i32>(&[bytes, vec![0]].concat(), form).is_err());
}

/// Forms are sent between nodes, so two builds must compute the same form for the same value.
#[test]
fn forms_have_golden_values() {
    let number = encode_kept(&7).unwrap().1;
    let user = encode_kept(&user()).unwrap().1;
    assert_eq!((number, user), (0x1715_6100_0000_0000, 0x63a5_ff03_33e5_4c65));
}

/// Goal: a build that does not know named values rejects them. Such a build reads every form except 0 as `read` does.
#[test]
fn a_named_value_is_never_read_as_postcard() {
    let bytes = named::encode(&7_u8).unwrap().bytes;
    assert_eq!(decode::<u8>(&bytes), Ok(7), "these bytes are valid postcard too");
    let as_postcard = variants::read_checked(0, "u8", |pass| {
        super::read(PhantomData::<u8>, &bytes, NAMED_FORM, pass)
    });
    assert!(as_postcard.is_err());
    assert_eq!(decode_kept::<u8>(&bytes, NAMED_FORM), Ok(7));
}
