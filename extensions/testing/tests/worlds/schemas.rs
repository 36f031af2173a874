//! What the tests of the schema lock share.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_testing::{SchemaChange, Schemas, Verdict};

/// Refuses every made-up value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.starts_with("DE").then_some(Self(text)).ok_or("no country")
    }
}

pub(crate) fn iban() -> Iban {
    Iban("DE02".to_owned())
}

pub(crate) fn builder() -> NodeBuilder {
    Node::builder("shop@test")
}

/// Locks `old`, and returns the changes of `new`. Each of them must match the file once it is accepted.
#[track_caller]
pub(crate) fn changes(old: &Schemas, new: &Schemas) -> Vec<SchemaChange> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schemas.lock");
    old.accept(&path).unwrap();
    assert_eq!(old.compare(&path).unwrap(), []);
    let changes = new.compare(&path).unwrap();
    assert_eq!(new.accept(&path).unwrap(), changes);
    assert_eq!(new.compare(&path).unwrap(), []);
    changes
}

/// Asserts that the most harmful change has this verdict, and begins with this text.
#[track_caller]
pub(crate) fn assert_worst(changes: &[SchemaChange], verdict: Verdict, text: &str) {
    let is_expected =
        |it: &SchemaChange| it.verdict() == verdict && it.to_string().starts_with(text);
    assert!(changes.first().is_some_and(is_expected), "{changes:#?}");
}
