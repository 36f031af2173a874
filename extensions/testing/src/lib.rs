//! Deterministic tests for Starlings programs.
