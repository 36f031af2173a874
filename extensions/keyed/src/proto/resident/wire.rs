//! What the hosts of residents store and send: the keys and entries of the roster, the labels of handoff values, and the
//! errors that travel as failed starts.
//!
//! | key | entry |
//! |---|---|
//! | the id | [`Start`], and the arguments |
//! | `f8`, the id | [`StopEntry`] |
//! | `f9`, the id | the [`Origin`] of a finish |
//! | `fa`, the id, `ff`, the rank in big-endian order | a [checkpoint](Stored) |
//!
//! No id contains those bytes.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::encode;
use starlings_runtime::internal::hosting::{Encoded, ExitReasonForHosting};
use starlings_runtime::{ExitReason, NodeInstance, SpawnError};

use crate::proto::side::{MissedClaim, Rank};
use crate::proto::{Failure, Refusal};

const FINISH_PREFIX: &[u8] = &[0xf9];
const CHECKPOINT_PREFIX: &[u8] = &[0xfa];

/// Separates an id from its run in the key of a handoff value. The slash keeps the value in the shard of the id.
const LABEL_SEPARATOR: &str = "/\0";

/// Precedes the run in the label of a state that is ahead. A host that does not know it reads it as the sign of the number.
const AHEAD_MARK: &str = "+";

/// One use of an id, from its `start` until it finishes or is stopped. The caller of `start` numbers it at random, so that
/// hosts can tell a repeated request from a new one.
pub(crate) type Run = u64;

/// The beginning of a resident's cache entry, which continues with the arguments. Its fields are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) run: Run,
    /// The host's wall clock in nanoseconds, raised above the last stop that it knows.
    pub(super) at: u64,
}

/// What the last `stop` of an id leaves in the cache. Its fields are sent.
///
/// Removing the entry is not enough, because another host may have accepted a start that this one has not received yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tombstone {
    /// It ends the starts up to this time.
    pub(super) at: u64,
    /// It also ends this run, whatever the clocks say.
    pub(super) run: Option<Run>,
    /// The caller's random number, and the answer to it.
    pub(super) request: u64,
    pub(crate) has_found: bool,
}

/// The entry under the key of an id's tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopEntry {
    Stop(Tombstone),
    /// Hosts of 0.1.8 wrote this beside a finish. It does not expire, so a cluster that has been upgraded node by node may still
    /// hold it. A flag follows the tombstone, and only the last real stop in it counts.
    CopyOfFinish {
        last_stop: Option<Tombstone>,
    },
}

/// The run and the rank of an instance that has left a state or has finished. Its fields are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) run: Run,
    pub(crate) rank: Rank,
}

/// A checkpoint in the roster. Its entry holds its run, the node that has written it, and the state.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub(crate) origin: Origin,
    entry: &'a [u8],
}

/// The key under which the state and the casts of a run travel to another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Label<'a> {
    pub(crate) id: &'a str,
    pub(crate) run: Run,
    /// Whether the state has a change that a host may lack.
    pub(crate) is_ahead: bool,
}

/// Why a resident is not started. Each cause travels as a failed `init` with an exit reason of its own kind, because a
/// further variant of a refusal would change the schemas of the host's calls, which callers of earlier releases check.
pub(crate) enum NotStarted<'a> {
    NoResident,
    /// The id's last resident has finished only on the smaller side.
    HostsLost,
    /// The resident backs off after a crash.
    Backoff(&'a ExitReason),
    BadCheckpoint {
        type_name: &'a str,
        why: String,
    },
}

impl StopEntry {
    pub(crate) fn read(entry: &[u8]) -> Option<Self> {
        let (tombstone, rest) = postcard::take_from_bytes::<Tombstone>(entry).ok()?;
        if read(rest) != Some(true) {
            return Some(Self::Stop(tombstone));
        }

        let last_stop = Tombstone { run: None, ..tombstone };
        let last_stop = if last_stop == Tombstone::default() { None } else { Some(last_stop) };
        Some(Self::CopyOfFinish { last_stop })
    }

    pub(crate) const fn last_stop(self) -> Option<Tombstone> {
        match self {
            Self::Stop(tombstone) => Some(tombstone),
            Self::CopyOfFinish { last_stop } => last_stop,
        }
    }
}

impl<'a> Stored<'a> {
    pub(crate) fn encode(run: Run, writer: &NodeInstance, state: &Encoded) -> Vec<u8> {
        encode(&(run, writer, state))
    }

    pub(crate) fn read(key: &[u8], entry: &'a [u8]) -> Option<Self> {
        let rank = Rank::from_be_bytes(*key.last_chunk()?);
        Some(Self { origin: Origin { run: read(entry)?, rank }, entry })
    }

    pub(crate) fn state(&self) -> Option<Encoded> {
        read::<(Run, NodeInstance, Encoded)>(self.entry).map(|(_run, _writer, state)| state)
    }

    /// Returns the claim under which the checkpoint was written.
    pub(crate) fn claim(&self) -> Option<MissedClaim> {
        let (_run, owner) = read::<(Run, NodeInstance)>(self.entry)?;
        Some(MissedClaim { owner, rank: self.origin.rank })
    }
}

impl<'a> Label<'a> {
    pub(crate) fn to_key(self) -> String {
        let Self { id, run, is_ahead } = self;
        let mark = if is_ahead { AHEAD_MARK } else { "" };
        format!("{id}{LABEL_SEPARATOR}{mark}{run:x}")
    }

    pub(crate) fn read(key: &'a str) -> Option<Self> {
        let (id, run) = key.rsplit_once(LABEL_SEPARATOR)?;
        let is_ahead = run.starts_with(AHEAD_MARK);
        Some(Self { id, run: Run::from_str_radix(run, 16).ok()?, is_ahead })
    }
}

impl From<NotStarted<'_>> for SpawnError {
    fn from(cause: NotStarted<'_>) -> Self {
        Self::InitFailed(match cause {
            NotStarted::NoResident => {
                let why =
                    "no resident has this id: it was never started, has finished, or was stopped";
                ExitReason::custom(ExitReason::NO_RESIDENT, why)
            }
            NotStarted::HostsLost => {
                let why = "the last resident with this id has finished here, but this node has lost most of the other hosts, which may still run it: choose another id, call `stop` for this one, or replace the lost hosts";
                ExitReason::custom("HostsLost", why)
            }
            NotStarted::Backoff(reason) => {
                let why =
                    format_args!("the resident keeps exiting, and waits for its restart: {reason}");
                ExitReason::custom("Backoff", why)
            }
            NotStarted::BadCheckpoint { type_name, why } => {
                let why = format_args!(
                    "the resident's checkpoint cannot be decoded as `{type_name}`: deploy a build that can read it, or stop the resident: {why}"
                );
                ExitReason::custom("BadCheckpoint", why)
            }
        })
    }
}

impl From<NotStarted<'_>> for Refusal {
    fn from(cause: NotStarted<'_>) -> Self {
        Self::Start(Failure::new(&cause.into()))
    }
}

/// Reads the beginning of an entry, to which a later release may have added fields.
pub(crate) fn read<T: DeserializeOwned>(entry: &[u8]) -> Option<T> {
    postcard::take_from_bytes(entry).ok().map(|(fields, _later)| fields)
}

pub(crate) fn finish_key(id: &str) -> Vec<u8> {
    [FINISH_PREFIX, id.as_bytes()].concat()
}

/// Without a rank, returns the beginning of the keys of an id's checkpoints.
pub(crate) fn checkpoint_key(id: &str, rank: Option<Rank>) -> Vec<u8> {
    let rank = rank.map(Rank::to_be_bytes);
    [CHECKPOINT_PREFIX, id.as_bytes(), &[0xff], rank.as_slice().as_flattened()].concat()
}

/// Returns the id in the key of a finish or a checkpoint.
pub(crate) fn id_of(key: &[u8]) -> Option<&[u8]> {
    let of_checkpoint = || key.strip_prefix(CHECKPOINT_PREFIX)?.split(|byte| *byte == 0xff).next();
    key.strip_prefix(FINISH_PREFIX).or_else(of_checkpoint)
}
