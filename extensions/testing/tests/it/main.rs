//! Tests of `starlings-testing`, through its public API.
