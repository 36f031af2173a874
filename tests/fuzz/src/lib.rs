//! Fuzz targets. Each passes arbitrary bytes to code that decodes what peers send or files hold, and checks that it does
//! not panic. Most also check further properties.
//!
//! `targets` defines one function for each target. `mutate` derives new inputs without coverage feedback, and
//! `src/bin/libfuzzer.rs` runs a target with it. See `tests/fuzz/README.md` for instructions.

pub mod corpus;
pub mod mutate;
pub mod seeds;
pub mod targets;

/// A fuzz target.
pub struct Target {
    /// The target's name, which is also the name of its corpus file.
    pub name: &'static str,
    /// Runs the target on one input.
    pub run: fn(&[u8]),
    /// Returns well-formed inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target { name: "frames", run: targets::frames::run, seeds: seeds::frames },
    Target { name: "handshake", run: targets::handshake::run, seeds: seeds::handshake },
    Target { name: "bodies", run: targets::bodies::run, seeds: seeds::bodies },
    Target { name: "resume", run: targets::resume::run, seeds: seeds::resume },
    Target { name: "bulk", run: targets::bulk::run, seeds: seeds::bulk },
    Target { name: "envelope", run: targets::envelope::run, seeds: seeds::envelopes },
    Target { name: "node", run: targets::node::run, seeds: seeds::conversations },
    Target { name: "greeting", run: targets::node::greet, seeds: seeds::greetings },
    Target { name: "membership", run: targets::membership::run, seeds: seeds::membership },
    Target { name: "mesh", run: targets::mesh::run, seeds: seeds::mesh },
    Target { name: "proxy", run: targets::pipes::proxy, seeds: seeds::proxy },
    Target { name: "websocket", run: targets::pipes::websocket, seeds: seeds::websocket },
    Target { name: "upgrade", run: targets::pipes::upgrade, seeds: seeds::upgrade },
    Target { name: "certificate", run: targets::pipes::certificate, seeds: seeds::certificates },
    Target { name: "pid", run: targets::pid::run, seeds: seeds::pids },
    Target { name: "batch", run: targets::services::batch, seeds: seeds::batches },
    Target { name: "feed", run: targets::feed::run, seeds: seeds::feeds },
    Target { name: "directory", run: targets::services::directory, seeds: seeds::directory },
    Target { name: "groups", run: targets::services::groups, seeds: seeds::groups },
    Target { name: "names", run: targets::services::names, seeds: seeds::names },
    Target { name: "keyed", run: targets::services::keyed, seeds: seeds::keyed },
    Target { name: "cache", run: targets::services::cache, seeds: seeds::cache },
    Target { name: "topics", run: targets::services::topics, seeds: seeds::topics },
    Target { name: "presence", run: targets::services::presence, seeds: seeds::presence },
    Target { name: "tables_leader", run: targets::tables::leader, seeds: seeds::tables::leader },
    Target {
        name: "tables_follower",
        run: targets::tables::follower,
        seeds: seeds::tables::follower,
    },
    Target { name: "wal", run: targets::wal::run, seeds: seeds::storage::wal },
    Target { name: "backup", run: targets::backup::run, seeds: seeds::storage::backups },
    Target { name: "named", run: targets::named::stored, seeds: seeds::named::stored },
    Target { name: "marked", run: targets::named::marked, seeds: seeds::named::marked },
    Target { name: "evolving", run: targets::named::evolving, seeds: seeds::named::evolving },
];

/// Splits an input into several messages. Each is prefixed with its length as a little-endian `u16`, and the last may be
/// truncated.
pub fn parts(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk()?;
        let length = usize::from(u16::from_le_bytes(*length)).min(rest.len());
        let (part, rest) = rest.split_at(length);
        bytes = rest;
        Some(part)
    })
}

/// Builds an input from messages. This is the inverse of [`parts`].
pub fn joined(parts: &[Vec<u8>]) -> Vec<u8> {
    let with_length = |part: &Vec<u8>| {
        let length = u16::try_from(part.len()).expect("a part is below 64 KiB");
        [&length.to_le_bytes()[..], part].concat()
    };
    parts.iter().flat_map(with_length).collect()
}
