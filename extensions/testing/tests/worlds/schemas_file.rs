//! The lock file: its text, bad input, and `check` as a user runs it.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings_testing::{SchemaError, Schemas};

use crate::schemas::builder;

#[derive(Serialize, Deserialize)]
struct Order {
    cents: u32,
    status: Status,
}

#[derive(Serialize, Deserialize)]
enum Status {
    Open,
    Paid { by: Option<String> },
}

struct Till;

#[actor(name = "shop.till")]
impl Till {
    fn init() -> Self {
        Self
    }
    #[call]
    fn sell(&self, _order: Order, _tip: u8) -> bool {
        true
    }
}

/// Users have such files, so a change that makes them unreadable needs a new format number.
const GOLDEN: &str = include_str!("schemas_file/golden.lock");

/// Tells `check_in_a_child_process` which file to check.
const PATH_VARIABLE: &str = "SCHEMAS_TEST_PATH";

fn schemas() -> Schemas {
    Schemas::of(&builder().spawnable::<Till>()).table::<u64, Order>("orders")
}

/// The error for a lock file with this content, which `accept` must not overwrite.
#[track_caller]
fn error_for(content: impl AsRef<[u8]>) -> String {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    fs::write(&path, &content).unwrap();
    let error = schemas().compare(&path).unwrap_err().to_string();
    assert_eq!(schemas().accept(&path).unwrap_err().to_string(), error);
    assert_eq!(fs::read(&path).unwrap(), content.as_ref());
    assert!(error.contains("schemas.lock"), "{error}");
    error
}

#[test]
fn the_file_has_golden_text() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    for _ in 0..2 {
        schemas().accept(&path).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), GOLDEN);
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn a_file_without_the_outlines_of_stored_types_shows_no_change_of_them() {
    let changes = schemas().compare("tests/worlds/schemas_file/without_outline.lock").unwrap();
    assert!(changes.iter().all(|change| change.to_string().contains("shop.till")), "{changes:?}");
}

#[test]
fn line_ends_and_a_byte_order_mark_make_no_difference() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    for (start, line_end) in [("", "\r\n"), ("", "\r"), ("\u{feff}", "\r\n")] {
        fs::write(&path, format!("{start}{}", GOLDEN.replace('\n', line_end))).unwrap();
        assert_eq!(schemas().compare(&path).unwrap(), []);
    }
}

#[test]
fn a_damaged_file_is_refused_with_its_cause() {
    let first_entry = GOLDEN.split("\n\n").nth(1).unwrap();
    let refused = |content: &str, cause: &str| {
        let error = error_for(content);
        assert!(error.contains(cause), "{error}");
    };
    refused("", "line 1: it must begin with the header");
    refused(&GOLDEN.replace("format 3", "format 4"), "line 1: it must begin with the header");
    refused(&GOLDEN.replacen("  key", "<<<<<<< HEAD\n  key", 1), "merge conflict at line 4");
    refused(&GOLDEN.replacen("  key", "oops\n  key", 1), "line 4: a line must have the form");
    refused(&GOLDEN.replacen("  key", "      key", 1), "line 4: the line is indented too far");
    refused(
        &GOLDEN.replacen("key: 0x", "key: 0xg", 1),
        "line 3: `method shop.till sell` must have a key",
    );
    refused(&GOLDEN.replacen(" = 0x", " = 0xé", 1), "`table orders` has a sample without");
    refused(&GOLDEN.replace("table orders", "tables"), "`tables` is not a known kind of entry");
    refused(&format!("{GOLDEN}\n{first_entry}\n"), "`method shop.till sell` occurs twice");
    refused(GOLDEN.trim_end(), "ends in the middle of a line");
    assert!(error_for([0xff, 0x00]).contains("UTF-8"));
}

#[test]
fn a_lost_line_is_noticed_unless_another_sample_has_it_too() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    let lines: Vec<_> = GOLDEN.split_inclusive('\n').collect();
    for lost in (0..lines.len()).filter(|at| lines[*at] != "\n") {
        fs::write(&path, [&lines[..lost], &lines[lost + 1..]].concat().concat()).unwrap();
        let changes = schemas().compare(&path);
        let is_repeated = lines.iter().filter(|line| **line == lines[lost]).count() > 1;
        let is_noticed = !changes.is_ok_and(|changes| changes.is_empty());
        assert!(is_noticed || is_repeated, "line {}", lost + 1);
    }
}

#[test]
fn a_path_that_cannot_be_used_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let missing = schemas().compare(folder.path().join("schemas.lock"));
    assert!(matches!(missing, Err(SchemaError::Missing { .. })));
    assert!(matches!(schemas().compare(folder.path()), Err(SchemaError::Io { .. })));
    let unwritable = schemas().accept(folder.path().join("no folder/schemas.lock"));
    assert!(matches!(unwritable, Err(SchemaError::Io { .. })));
}

#[test]
fn a_name_that_is_declared_twice_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let error = schemas().table::<u8, u8>("orders").accept(folder.path().join("lock")).unwrap_err();
    assert_eq!(error.to_string(), "`table orders` is declared twice: remove or rename one of them");
}

/// Is run by the next test, since a test cannot safely set its own environment.
#[test]
fn check_in_a_child_process() {
    if let Some(path) = std::env::var_os(PATH_VARIABLE) {
        schemas().check(path);
    }
}

/// Runs `check` with this value of `STARLINGS_SCHEMAS`. The error is the output of a failed test.
fn check(path: &Path, variable: &str) -> Result<(), String> {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", "schemas_file::check_in_a_child_process"]);
    let output = test.env(PATH_VARIABLE, path).env("STARLINGS_SCHEMAS", variable).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(()) } else { Err(text) }
}

#[test]
#[ignore = "slow"]
fn check_fails_until_the_environment_accepts_the_changes() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    assert!(check(&path, "").unwrap_err().contains("does not exist"));
    assert!(check(&path, "yes").unwrap_err().contains("must be `accept` or unset, but is \"yes\""));

    Schemas::of(&builder()).table::<u32, Order>("orders").accept(&path).unwrap();
    let report = check(&path, "").unwrap_err();
    assert!(
        report.contains("breaks the upgrade:\n  table orders, key: u32 became u64"),
        "{report}"
    );
    assert!(report.contains("compatible:\n  shop.till sell: was added"), "{report}");

    check(&path, "accept").unwrap();
    check(&path, "").unwrap();
}
