//! Golden tests for the bytes of headers and greetings, which every future build must be able to read. Every
//! variant that is sent has a line here; a new one gets the next number.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;

use super::*;
use crate::codec::fingerprint::{Shape, method_key, method_key_of, shape};
use crate::codec::{WireError, decode};
use crate::identity::NodeId;
use crate::node::types::Schemas;
use crate::pid::AnyPid;
use crate::reason::DownReason;

const NODE: [u8; 4] = [3, b'b', b'@', b'h'];

fn node() -> NodeId {
    "b@h".parse().unwrap()
}

fn word(word: &str) -> String {
    word.to_owned()
}

/// The bytes of one value of each variant, after the variant's index.
fn golden<T>(table: Vec<(T, Vec<u8>)>)
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let count = table.len();
    for (number, (value, rest)) in (0..).zip(table) {
        let bytes = [&[number], &rest[..]].concat();
        assert_eq!(postcard::to_vec(&value).unwrap(), bytes, "{value:?}");
        assert_eq!(decode::<T>(&bytes), Ok(value));
        for cut in 0..bytes.len() {
            assert!(decode::<T>(&bytes[..cut]).is_err(), "{bytes:?} truncated at {cut}");
        }
    }
    // An existing variant without its fields fails as truncated; an index that does not exist fails with another error.
    let none = decode::<T>(&[u8::try_from(count).unwrap()]);
    assert_eq!(none, Err(WireError::SerdeDeCustom), "a variant is missing from the table");
}

#[test]
fn exit_reasons_have_golden_bytes() {
    golden(vec![
        (ExitReason::Normal, vec![]),
        (ExitReason::Shutdown, vec![]),
        (ExitReason::Killed, vec![]),
        (ExitReason::NoProc, vec![]),
        (ExitReason::NoConnection, vec![]),
        (ExitReason::Panic(word("no")), vec![2, b'n', b'o']),
        (ExitReason::Error(word("n")), vec![1, b'n']),
        (ExitReason::Custom { kind: word("k"), message: word("me") }, vec![1, b'k', 2, b'm', b'e']),
    ]);
}

#[test]
fn down_reasons_have_golden_bytes() {
    golden(vec![
        (DownReason::Closed, vec![]),
        (DownReason::Disconnected, vec![]),
        (DownReason::HeartbeatTimeout, vec![]),
        (DownReason::HandshakeFailed(word("n")), vec![1, b'n']),
        (DownReason::ProtocolError(word("no")), vec![2, b'n', b'o']),
        (DownReason::Overflow, vec![]),
        (DownReason::Shutdown, vec![]),
        (DownReason::Idle, vec![]),
    ]);
}

#[test]
fn call_errors_have_golden_bytes() {
    golden(vec![
        (CallError::Timeout, vec![]),
        (CallError::NoProc, vec![]),
        (CallError::Down(ExitReason::Error(word("n"))), vec![6, 1, b'n']),
        (CallError::NoConnection(node()), NODE.to_vec()),
        (CallError::Overloaded, vec![]),
        (CallError::BadMessage(word("n")), vec![1, b'n']),
        (CallError::TooLarge { bytes: 300, bytes_max: 8 }, vec![0xac, 2, 8]),
    ]);
}

#[test]
fn spawn_errors_have_golden_bytes() {
    let known = vec![word("k"), word("l")];
    let not_spawnable = SpawnError::NotSpawnable { node: node(), name: word("n"), known };
    golden(vec![
        (not_spawnable, [&NODE[..], &[1, b'n', 2, 1, b'k', 1, b'l']].concat()),
        (SpawnError::NotAllowed(node()), NODE.to_vec()),
        (SpawnError::InitFailed(ExitReason::Panic(word("n"))), vec![5, 1, b'n']),
        (SpawnError::BadArguments(word("n")), vec![1, b'n']),
        (SpawnError::NameTaken(word("n")), vec![1, b'n']),
        (SpawnError::NoConnection(node()), NODE.to_vec()),
        (SpawnError::Overloaded, vec![]),
        (SpawnError::Timeout, vec![]),
        (SpawnError::ShuttingDown, vec![]),
        (SpawnError::NoPlace { name: word("n") }, vec![1, b'n']),
    ]);
}

#[test]
fn run_errors_have_golden_bytes() {
    let not_runnable = RunError::NotRunnable { node: node(), name: word("n"), known: vec![] };
    golden(vec![
        (not_runnable, [&NODE[..], &[1, b'n', 0]].concat()),
        (RunError::BadArguments(word("n")), vec![1, b'n']),
        (RunError::Overloaded, vec![]),
        (RunError::ShuttingDown, vec![]),
        (RunError::Panicked(word("n")), vec![1, b'n']),
        (RunError::Down(ExitReason::Killed), vec![2]),
        (RunError::BadOutput(word("n")), vec![1, b'n']),
        (RunError::NoConnection(node()), NODE.to_vec()),
        (RunError::Timeout, vec![]),
        (RunError::NotAllowed(node()), NODE.to_vec()),
    ]);
}

/// A greeting lists names and then keys, each sorted regardless of the order in which they were added.
#[test]
fn greetings_have_golden_bytes() {
    let keys = [MethodKey([9; 8]), MethodKey([1, 2, 3, 4, 5, 6, 7, 8])];
    let schemas = Schemas { types: ["bc", "a"].map(word).into(), keys: keys.into() };
    let mut bytes = Vec::new();
    append(&schemas, &mut bytes).unwrap();
    let types = [2, 1, b'a', 2, b'b', b'c'];
    let expected = [&types[..], &[2, 1, 2, 3, 4, 5, 6, 7, 8], &[9; 8]].concat();
    assert_eq!(bytes, expected);
    assert_eq!(decode::<Schemas>(&bytes), Ok(schemas));
    assert_eq!(decode::<Schemas>(&[0, 0]), Ok(Schemas::default()));
}

/// The text that is hashed for keys, as `docs/contributing/protocol/envelopes.md` specifies it.
#[test]
fn schemas_have_golden_texts() {
    type Map = BTreeMap<(char, bool), [Option<Box<f32>>; 2]>;
    let pair = "visit_char visit_bool";
    assert_eq!(
        shape::<Map>(),
        format!("map tuple2 {pair} tuple2 option visit_f32 option visit_f32 ")
    );
    let pid = "tuple2 NodeInstance{node,incarnation} visit_string Incarnation visit_u64 visit_u64 ";
    assert_eq!(shape::<AnyPid>(), pid);
    let variants = "Normal,Shutdown,Killed,NoProc,NoConnection,Panic,Error,Custom";
    let fields = ["unit", "unit", "unit", "unit", "unit", "visit_string", "visit_string"];
    let passes = fields.into_iter().chain(["{kind,message} visit_string visit_string"]);
    let passes: Vec<_> = passes.map(|it| format!("ExitReason<{variants}> {it} ")).collect();
    assert_eq!(shape::<ExitReason>(), passes.join("|"));
}

/// The macros pass the arguments of a method one by one. The method's key must still be that of their tuple.
#[test]
fn arguments_one_by_one_have_the_key_of_their_tuple() {
    let parts = [Shape::of::<CallError>(), Shape::of::<NodeId>(), Shape::of::<Option<RunError>>()];
    let answer = Shape::of::<ExitReason>();
    let of = |count: usize| method_key_of("actor", "cast it", &parts[..count], &answer);
    assert_eq!(of(0), method_key::<(), ExitReason>("actor", "cast it"));
    assert_eq!(of(1), method_key::<(CallError,), ExitReason>("actor", "cast it"));
    type All = (CallError, NodeId, Option<RunError>);
    assert_eq!(of(3), method_key::<All, ExitReason>("actor", "cast it"));
    // An argument that rejects its sample ends the description.
    let parts = [Shape::of::<std::num::NonZeroU8>(), Shape::of::<Never>(), Shape::of::<u8>()];
    type Refusing = (std::num::NonZeroU8, Never, u8);
    assert_eq!(method_key_of("", "", &parts, &answer), method_key::<Refusing, ExitReason>("", ""));
}

struct Never;

impl<'de> Deserialize<'de> for Never {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let n = u8::deserialize(from)?;
        Err(serde::de::Error::custom(n))
    }
}
