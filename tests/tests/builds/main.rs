//! Compatibility between builds: messages of earlier builds are understood, and additions of later builds do no harm.

#![expect(clippy::unwrap_used, reason = "helpers of tests are tests too")]

mod growth;
mod recorded;
