//! Why a build cannot be compared with its lock file.

use std::io;
use std::path::PathBuf;

/// A build could not be compared with its lock file. The file is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum SchemaError {
    /// The lock file does not exist.
    #[error(
        "the lock file {path} does not exist: run the test with STARLINGS_SCHEMAS=accept to create it, and commit it"
    )]
    Missing { path: PathBuf },
    /// The lock file cannot be read or written.
    #[error("cannot read or write the lock file {path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// The lock file has been edited or damaged. Lines count from 1.
    #[error(
        "the lock file {path} is malformed at line {line}: {reason}; restore it from version control"
    )]
    Malformed { path: PathBuf, line: usize, reason: String },
    /// Never returned, since a lock file may have any line ends.
    #[error(
        "the lock file {path} has CRLF line ends: convert them to LF, and add `*.lock text eol=lf` to .gitattributes"
    )]
    CrLf { path: PathBuf },
    /// A merge has left conflict markers in the lock file.
    #[error(
        "the lock file {path} has a merge conflict at line {line}: take the version of the released branch, and run the \
         test again"
    )]
    MergeConflict { path: PathBuf, line: usize },
    /// Two actor types, functions, tables or stored types have the same name.
    #[error("{0}")]
    DuplicateName(String),
    /// A part of a type can be seen neither through made-up values nor in a sample.
    #[error(
        "{entry} needs a sample: no generated value of `{type_name}` covers {unseen}, so changes there would go \
         unnoticed; pass a value of that type which has this part to `.sample(value)`"
    )]
    NeedsSample { entry: String, type_name: &'static str, unseen: String },
    /// A sample cannot be encoded, or cannot be read back.
    #[error("a sample of `{type_name}` cannot be used: {reason}")]
    BadSample { type_name: &'static str, reason: String },
    /// A sample has a type that is not declared.
    #[error(
        "the sample of `{type_name}` is not used: a sample must be a whole argument, reply or stored value, and not one \
         of its fields"
    )]
    UnusedSample { type_name: &'static str },
}
