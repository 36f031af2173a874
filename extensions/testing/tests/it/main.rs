//! Tests of `starlings-testing`, through its public API.

mod probe;
mod schemas;
mod schemas_file;
mod schemas_messages;
mod schemas_stored;
