use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::*;
use crate::AnyPid;

fn read<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    decode(&encode(value)?.bytes)
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Step {
    Stop,
    Wait(u16),
    Turn(i8, bool),
    Move { x: f32 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Route {
    note: Option<char>,
    steps: Vec<Step>,
    host: IpAddr,
    blob: Bytes,
    wide: u128,
    owner: AnyPid,
}

/// These bytes must not change, because they are stored in files.
#[test]
fn named_values_have_golden_bytes() {
    let route = Route {
        note: None,
        steps: vec![Step::Stop, Step::Wait(300), Step::Turn(-2, true), Step::Move { x: 1.0 }],
        host: [10, 0, 0, 1].into(),
        blob: Bytes::from_static(&[1, 2]),
        wide: 5,
        owner: "<a@h#3.4>".parse().unwrap(),
    };
    let golden: &[&[u8]] = &[
        b"\x86\xa4note\xc0",
        b"\xa5steps\x94\xa4Stop\x81\xa4Wait\xcd\x01\x2c\x81\xa4Turn\x92\xfe\xc3",
        b"\x81\xa4Move\x81\xa1x\xca\x3f\x80\0\0",
        b"\xa4host\xa810.0.0.1",
        b"\xa4blob\xc4\x02\x01\x02",
        b"\xa4wide\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x05",
        b"\xa5owner\x92\x82\xa4node\xa3a@h\xabincarnation\x03\x04",
    ];
    let golden = golden.concat();
    let bytes = encode(&route).unwrap().bytes;
    assert_eq!(bytes.escape_ascii().to_string(), golden.escape_ascii().to_string());
    assert_eq!(decode(&golden), Ok(route));
}

#[test]
fn a_type_can_change_as_with_json() {
    #[derive(Serialize)]
    enum OldStatus {
        Paid,
    }
    #[derive(Serialize)]
    struct Old {
        bidder: u32,
        amount: u32,
        status: OldStatus,
        dropped: Vec<Step>,
        title: &'static str,
    }
    #[derive(Debug, PartialEq, Deserialize)]
    enum Status {
        Draft,
        Paid,
    }
    #[derive(Debug, PartialEq, Deserialize)]
    struct New {
        amount: i64,
        bidder: u128,
        added: Option<String>,
        status: Status,
        #[serde(alias = "title")]
        name: String,
    }
    let dropped = vec![Step::Stop, Step::Move { x: 2.0 }];
    let old = Old { bidder: 7, amount: 5000, status: OldStatus::Paid, dropped, title: "tea" };
    let new =
        New { amount: 5000, bidder: 7, added: None, status: Status::Paid, name: "tea".into() };
    assert_eq!(read(&old), Ok(new));
}

#[test]
fn a_flattened_map_keeps_the_fields_that_a_type_does_not_know() {
    #[derive(Serialize, Deserialize)]
    struct Older {
        id: u32,
        #[serde(flatten)]
        rest: BTreeMap<String, Value>,
    }
    let newer = json!({"id": 1, "note": "fragile", "sizes": [1, 2.5, null]});
    assert_eq!(read(&read::<Older>(&newer).unwrap()), Ok(newer));
}

#[test]
fn the_scan_accepts_whole_values_only() {
    let long = [31, 32, 255, 256, 65_536].map(|len| "x".repeat(len));
    let maps =
        [15, 16, 65_536].map(|len| (0..len).map(|it| (it, ())).collect::<BTreeMap<u32, ()>>());
    let lists = [15, 16, 65_536].map(|len| vec![false; len]);
    let blobs = [0, 256, 65_536].map(|len| Bytes::from(vec![0xc1; len]));
    assert!(encode(&(long, maps, lists, blobs)).is_ok());

    let numbers =
        ([1, 200, 300, 70_000, u64::MAX], [-1, -100, -300, -70_000, i64::MIN], 1_f32, 1_f64);
    let bytes = encode(&numbers).unwrap().bytes;
    for len in 0..bytes.len() {
        assert!(scan::check(&bytes[..len]).is_err(), "{len} bytes");
    }
    assert!(scan::check(&[&bytes[..], &[0]].concat()).is_err());
    for extension in
        [&b"\xd4\x01\x00"[..], b"\xd6\x01abcd", b"\xc7\x01\x01a", b"\xc9\0\0\0\x01\x01a"]
    {
        assert_eq!(scan::check(extension), Ok(()));
    }
    for false_length in [0xc6, 0xdb, 0xdd, 0xdf] {
        assert!(decode::<Value>(&[false_length, 0xff, 0xff, 0xff, 0xff, 0]).is_err());
    }
}

#[test]
fn bytes_that_are_nested_too_deeply_are_refused_on_a_small_stack() {
    #[derive(Debug, Deserialize)]
    enum Chain {
        End,
        Link(#[expect(dead_code, reason = "only decoded")] Box<Self>),
    }
    let check = || {
        let lists = |depth| [vec![0x91; depth], vec![0]].concat();
        let links = |depth| [b"\x81\xa4Link".repeat(depth), b"\xa3End".to_vec()].concat();
        assert!(decode::<Value>(&lists(DEPTH_MAX)).is_ok());
        assert!(decode::<Chain>(&links(DEPTH_MAX)).is_ok());
        for depth in [DEPTH_MAX + 1, 10_000] {
            assert_eq!(decode::<Value>(&lists(depth)).unwrap_err(), too_deep());
            assert_eq!(decode::<Chain>(&links(depth)).unwrap_err(), too_deep());
        }
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(check).unwrap().join().unwrap();
}

#[test]
fn an_error_does_not_quote_a_value_of_the_wrong_type() {
    let error = read::<BTreeMap<String, u8>>(&"s3cret\", expected `s3cret`").unwrap_err();
    assert_eq!(error, "invalid type: string (not shown), expected a map");
    assert_eq!(read::<u8>(&4242).unwrap_err(), "invalid value: integer (not shown), expected u8");
}
