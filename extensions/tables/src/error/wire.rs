//! The serialized form of a [`TableError`].
//!
//! Nodes refuse a call if their schemas of its reply differ, and a derived schema would change with each new variant. So
//! all variants share one struct of texts. The struct is frozen, and kinds and their details are append-only.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use starlings_runtime::NodeId;

use super::{TableError, counted};
use crate::proto::{HaltReason, NoQuorumCause, ReformError, VotersError};

#[derive(Serialize, Deserialize)]
#[serde(rename = "TableError")]
struct Sent {
    /// The [`TableError::kind`].
    kind: String,
    /// The fields of the variant. A field that is an enum is written as the name of its variant, and then its fields.
    details: Vec<String>,
    /// For a reader that does not know the kind.
    message: String,
}

impl Serialize for TableError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Only the process that made a write can settle it.
        let error = if matches!(self, Self::Unknown(_)) { &Self::Forgotten } else { self };
        let kind = error.kind().to_owned();
        Sent { kind, details: details_of(error), message: error.to_string() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for TableError {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Sent { kind, details, message } = Sent::deserialize(deserializer)?;
        let details: Vec<_> = details.iter().map(String::as_str).collect();
        Ok(error_from(&kind, &details).unwrap_or(Self::Unrecognized(message)))
    }
}

fn details_of(error: &TableError) -> Vec<String> {
    match error {
        TableError::NoQuorum(cause) => details_of_cause(cause),
        TableError::Aborted(why) => vec![why.to_string()],
        TableError::TooLarge { what, size, size_max } => {
            vec![(*what).to_owned(), size.to_string(), size_max.to_string()]
        }
        TableError::BadValue(text)
        | TableError::UndeclaredIndex(text)
        | TableError::IndexNotBuilt(text)
        | TableError::BadList(text)
        | TableError::Overflow(text)
        | TableError::Database(text)
        | TableError::WrongStore(text)
        | TableError::NoTables(text)
        | TableError::Unrecognized(text) => vec![text.clone()],
        TableError::WrongKey { stored, wanted } => vec![stored.clone(), wanted.clone()],
        TableError::Busy { key, node } => vec![key.clone(), node.as_str().to_owned()],
        TableError::Storage { path, why } | TableError::Backup { path, why } => {
            vec![path.to_string_lossy().into_owned(), why.clone()]
        }
        TableError::Halted(halt) => vec![name_of_halt(*halt).to_owned()],
        TableError::Reform(ReformError::Behind(node) | ReformError::Preempted(node))
        | TableError::Voters(VotersError::NotConnected(node) | VotersError::Interrupted(node)) => {
            vec![node.as_str().to_owned()]
        }
        TableError::Voters(VotersError::NotUpgraded(node)) => {
            vec![node.to_string(), "Voters".into()]
        }
        TableError::Reform(ReformError::NoRows | ReformError::NotLost)
        | TableError::Voters(VotersError::InProgress)
        | TableError::Unknown(_)
        | TableError::Forgotten
        | TableError::Contended
        | TableError::Overloaded
        | TableError::BadName
        | TableError::NotEmpty
        | TableError::LockLost
        | TableError::NoProc
        | TableError::NoSuccessor
        | TableError::NotTakenOver
        | TableError::Replaced
        | TableError::PersistFailed
        | TableError::CannotHoldReplies
        | TableError::NoReplica
        | TableError::OtherStore
        | TableError::UntrackedRead
        | TableError::Closed => Vec::new(),
    }
}

fn error_from(kind: &str, details: &[&str]) -> Option<TableError> {
    Some(match (kind, details) {
        ("NoQuorum", &["Database", why, ..]) => {
            TableError::NoQuorum(NoQuorumCause::Database(why.into()))
        }
        ("NoQuorum", [cause, nodes @ ..]) => TableError::NoQuorum(cause_from(cause, nodes)?),
        ("Forgotten", _) => TableError::Forgotten,
        ("Contended", _) => TableError::Contended,
        ("Aborted", &[why, ..]) => TableError::Aborted(why.into()),
        ("TooLarge", [what, size, size_max, ..]) => TableError::TooLarge {
            what: counted::find(what),
            size: size.parse().ok()?,
            size_max: size_max.parse().ok()?,
        },
        ("Overloaded", _) => TableError::Overloaded,
        ("BadValue", &[why, ..]) => TableError::BadValue(why.into()),
        ("BadName", _) => TableError::BadName,
        ("WrongKey", &[stored, wanted, ..]) => {
            TableError::WrongKey { stored: stored.into(), wanted: wanted.into() }
        }
        ("NotEmpty", _) => TableError::NotEmpty,
        ("UndeclaredIndex", &[index, ..]) => TableError::UndeclaredIndex(index.into()),
        ("IndexNotBuilt", &[index, ..]) => TableError::IndexNotBuilt(index.into()),
        ("Busy", &[key, node, ..]) => {
            TableError::Busy { key: key.into(), node: node.parse().ok()? }
        }
        ("LockLost", _) => TableError::LockLost,
        ("NoProc", _) => TableError::NoProc,
        ("NoSuccessor", _) => TableError::NoSuccessor,
        ("NotTakenOver", _) => TableError::NotTakenOver,
        ("Replaced", _) => TableError::Replaced,
        ("PersistFailed", _) => TableError::PersistFailed,
        ("CannotHoldReplies", _) => TableError::CannotHoldReplies,
        ("BadList", &[why, ..]) => TableError::BadList(why.into()),
        ("Storage", &[path, why, ..]) => TableError::Storage { path: path.into(), why: why.into() },
        ("Halted", [halt, ..]) => halt_from(halt)?.into(),
        ("NoRows", _) => ReformError::NoRows.into(),
        ("NotLost", _) => ReformError::NotLost.into(),
        ("Behind", [node, ..]) => ReformError::Behind(node.parse().ok()?).into(),
        ("Preempted", [node, ..]) => ReformError::Preempted(node.parse().ok()?).into(),
        ("NotConnected", [node, ..]) => VotersError::NotConnected(node.parse().ok()?).into(),
        ("InProgress", _) => VotersError::InProgress.into(),
        ("Interrupted", [node, ..]) => VotersError::Interrupted(node.parse().ok()?).into(),
        ("NotUpgraded", [node, "Voters", ..]) => {
            VotersError::NotUpgraded(node.parse().ok()?).into()
        }
        ("NoReplica", _) => TableError::NoReplica,
        ("Overflow", &[row, ..]) => TableError::Overflow(row.into()),
        ("Backup", &[path, why, ..]) => TableError::Backup { path: path.into(), why: why.into() },
        ("Database", &[why, ..]) => TableError::Database(why.into()),
        ("OtherStore", _) => TableError::OtherStore,
        ("WrongStore", &[why, ..]) => TableError::WrongStore(why.into()),
        ("NoTables", &[why, ..]) => TableError::NoTables(why.into()),
        ("UntrackedRead", _) => TableError::UntrackedRead,
        ("Closed", _) => TableError::Closed,
        ("Unrecognized", &[message, ..]) => TableError::Unrecognized(message.into()),
        _ => return None,
    })
}

fn details_of_cause(cause: &NoQuorumCause) -> Vec<String> {
    use std::slice::from_ref;
    let (name, nodes): (_, &[NodeId]) = match cause {
        NoQuorumCause::Missing(nodes) => ("Missing", nodes),
        NoQuorumCause::ListsDiffer(node) => ("ListsDiffer", from_ref(node)),
        NoQuorumCause::OtherGroup(node) => ("OtherGroup", from_ref(node)),
        NoQuorumCause::MajorityLost => ("MajorityLost", &[]),
        NoQuorumCause::EarlierVotersMissing => ("EarlierVotersMissing", &[]),
        NoQuorumCause::NoCopy => ("NoCopy", &[]),
        NoQuorumCause::Stuck(node) => ("Stuck", from_ref(node)),
        NoQuorumCause::Electing => ("Electing", &[]),
        NoQuorumCause::CatchingUp => ("CatchingUp", &[]),
        NoQuorumCause::NoGroup => ("NoGroup", &[]),
        NoQuorumCause::CutOff => ("CutOff", &[]),
        NoQuorumCause::OnlyHere(node) => ("OnlyHere", from_ref(node)),
        NoQuorumCause::DiskFull(node) => ("DiskFull", from_ref(node)),
        NoQuorumCause::Database(why) => return vec!["Database".to_owned(), why.clone()],
    };
    [name].into_iter().chain(nodes.iter().map(NodeId::as_str)).map(str::to_owned).collect()
}

fn cause_from(name: &str, nodes: &[&str]) -> Option<NoQuorumCause> {
    let mut nodes = nodes.iter().map(|node| node.parse().ok());
    Some(match name {
        "Missing" => NoQuorumCause::Missing(nodes.collect::<Option<_>>()?),
        "ListsDiffer" => NoQuorumCause::ListsDiffer(nodes.next()??),
        "OtherGroup" => NoQuorumCause::OtherGroup(nodes.next()??),
        "MajorityLost" => NoQuorumCause::MajorityLost,
        "EarlierVotersMissing" => NoQuorumCause::EarlierVotersMissing,
        "NoCopy" => NoQuorumCause::NoCopy,
        "Stuck" => NoQuorumCause::Stuck(nodes.next()??),
        "Electing" => NoQuorumCause::Electing,
        "CatchingUp" => NoQuorumCause::CatchingUp,
        "NoGroup" => NoQuorumCause::NoGroup,
        "CutOff" => NoQuorumCause::CutOff,
        "DiskFull" => NoQuorumCause::DiskFull(nodes.next()??),
        "OnlyHere" => NoQuorumCause::OnlyHere(nodes.next()??),
        _ => return None,
    })
}

const fn name_of_halt(halt: HaltReason) -> &'static str {
    match halt {
        HaltReason::Backup => "Backup",
        HaltReason::Diverged => "Diverged",
        HaltReason::LaterBuild => "LaterBuild",
        HaltReason::Twin => "Twin",
        HaltReason::Superseded => "Superseded",
    }
}

fn halt_from(name: &str) -> Option<HaltReason> {
    use HaltReason::{Backup, Diverged, LaterBuild, Superseded, Twin};
    let all = [Backup, Diverged, LaterBuild, Twin, Superseded];
    all.into_iter().find(|halt| name_of_halt(*halt) == name)
}

#[cfg(test)]
mod tests;
