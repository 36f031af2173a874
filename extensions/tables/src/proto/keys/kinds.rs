//! What the kind of a key, such as `(u64, text)`, says about its bytes. This serves error messages only.

use std::fmt::{Debug, Write as _};

use super::{TableKey, ToKey};

/// Shows the bytes of a key as its value, or in hexadecimal if its kind is one of the program's own.
#[must_use]
pub fn key_text(kind: &str, bytes: &[u8]) -> String {
    let mut rest = bytes;
    let parts: Option<Vec<_>> = parts_of(kind).map(|part| take_text(part, &mut rest)).collect();
    parts.filter(|_| rest.is_empty()).map_or_else(|| hex(bytes), |parts| tuple_text(&parts))
}

/// The kind of a prefix, if it is known to differ from the first parts of keys of this kind.
pub fn mismatched_prefix(kind: &str, prefix: &(impl ToKey + ?Sized)) -> Option<String> {
    let mut given = Vec::new();
    prefix.append_part_kinds(&mut given);
    let given: Vec<_> = given.into_iter().map_while(|part| part).collect();
    let mut stored = parts_of(kind);
    for part in &given {
        match (*part, stored.next()) {
            (part, Some(stored)) if part == stored => {}
            // They have the same encoding.
            ("text" | "bytes", Some("text" | "bytes")) => {}
            (_, Some(stored)) if !is_built_in(stored) => return None,
            _ => return Some(tuple_text(&given)),
        }
    }
    None
}

/// The kinds of the parts of a key, with nested tuples flattened as they are in the bytes.
fn parts_of(kind: &str) -> impl Iterator<Item = &str> {
    kind.split(", ").map(|part| part.trim_matches(['(', ')']))
}

fn is_built_in(part: &str) -> bool {
    let is_integer =
        matches!(part.strip_prefix(['u', 'i']), Some("8" | "16" | "32" | "64" | "128"));
    is_integer || matches!(part, "bool" | "text" | "bytes") || array_len(part).is_some()
}

fn array_len(part: &str) -> Option<usize> {
    part.strip_prefix("[u8; ")?.strip_suffix(']')?.parse().ok()
}

/// Takes one part off the front of the bytes, and shows it.
fn take_text(part: &str, bytes: &mut &[u8]) -> Option<String> {
    fn take<K: TableKey + Debug>(bytes: &mut &[u8]) -> Option<String> {
        K::take(bytes).map(|key| format!("{key:?}"))
    }
    match part {
        "u8" => take::<u8>(bytes),
        "u16" => take::<u16>(bytes),
        "u32" => take::<u32>(bytes),
        "u64" => take::<u64>(bytes),
        "u128" => take::<u128>(bytes),
        "i8" => take::<i8>(bytes),
        "i16" => take::<i16>(bytes),
        "i32" => take::<i32>(bytes),
        "i64" => take::<i64>(bytes),
        "i128" => take::<i128>(bytes),
        "bool" => take::<bool>(bytes),
        "text" => take::<String>(bytes),
        "bytes" => <Vec<u8> as TableKey>::take(bytes).map(|key| hex(&key)),
        _ => bytes.split_off(..array_len(part)?).map(hex),
    }
}

fn tuple_text<S: std::borrow::Borrow<str>>(parts: &[S]) -> String {
    let text = parts.join(", ");
    if parts.len() == 1 { text } else { format!("({text})") }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = "0x".to_owned();
    for byte in bytes {
        let _ = write!(text, "{byte:02x}");
    }
    text
}
