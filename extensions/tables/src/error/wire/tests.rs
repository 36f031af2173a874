use super::*;
use crate::error::{Abort, PendingWrite};

fn received(error: &impl Serialize) -> TableError {
    postcard::from_bytes(&postcard::to_vec(error).unwrap()).unwrap()
}

fn sent(kind: &str, details: &[&str]) -> Sent {
    let details = details.iter().map(|&it| it.to_owned()).collect();
    Sent { kind: kind.to_owned(), details, message: "the sender's text".to_owned() }
}

/// One error of each variant that arrives unchanged.
fn examples() -> Vec<TableError> {
    let node = || "a@h".parse::<NodeId>().unwrap();
    let text = || "text".to_owned();
    let causes = [
        NoQuorumCause::Missing(vec![node(), node()]),
        NoQuorumCause::ListsDiffer(node()),
        NoQuorumCause::OtherGroup(node()),
        NoQuorumCause::MajorityLost,
        NoQuorumCause::EarlierVotersMissing,
        NoQuorumCause::NoCopy,
        NoQuorumCause::Stuck(node()),
        NoQuorumCause::Electing,
        NoQuorumCause::CatchingUp,
        NoQuorumCause::NoGroup,
        NoQuorumCause::DiskFull(node()),
    ];
    let halts =
        [HaltReason::Backup, HaltReason::Diverged, HaltReason::LaterBuild, HaltReason::Twin];
    let mut all = vec![
        TableError::Forgotten,
        TableError::Contended,
        Abort("text").into(),
        TableError::TooLarge { what: counted::WRITES, size: 2, size_max: 1 },
        TableError::Overloaded,
        TableError::BadValue(text()),
        TableError::BadName,
        TableError::WrongKey { stored: text(), wanted: "u64".to_owned() },
        TableError::NotEmpty,
        TableError::UndeclaredIndex(text()),
        TableError::IndexNotBuilt(text()),
        TableError::Busy { key: text(), node: node() },
        TableError::LockLost,
        TableError::NoProc,
        TableError::NoSuccessor,
        TableError::NotTakenOver,
        TableError::Replaced,
        TableError::BadList(text()),
        TableError::Storage { path: "/tables".into(), why: text() },
        ReformError::NoRows.into(),
        ReformError::NotLost.into(),
        ReformError::Behind(node()).into(),
        ReformError::Preempted(node()).into(),
        VotersError::NotConnected(node()).into(),
        VotersError::InProgress.into(),
        VotersError::NotUpgraded(node()).into(),
        VotersError::Interrupted(node()).into(),
        HaltReason::Superseded.into(),
        TableError::Closed,
        TableError::PersistFailed,
        TableError::CannotHoldReplies,
        TableError::NoReplica,
        TableError::Overflow(text()),
        TableError::WrongStore(text()),
        TableError::NoTables(text()),
        TableError::UntrackedRead,
        TableError::Backup { path: "/backup".into(), why: text() },
        TableError::Unrecognized(text()),
    ];
    all.extend(causes.map(TableError::NoQuorum));
    all.extend(halts.map(TableError::Halted));
    all
}

#[test]
fn decoding_undoes_encoding() {
    for error in examples() {
        assert_eq!(format!("{:?}", received(&error)), format!("{error:?}"));
    }
}

#[test]
fn the_bytes_are_pinned() {
    let error = TableError::BadList("x".to_owned());
    let golden = b"\x07BadList\x01\x01x\x19invalid list of voters: x";
    assert_eq!(postcard::to_vec(&error).unwrap(), golden);
}

#[test]
fn an_unknown_outcome_arrives_as_forgotten_and_is_never_safe_to_retry() {
    let unknown = TableError::Unknown(PendingWrite::new(tokio::sync::oneshot::channel().1));
    assert!(!unknown.is_retry_safe());
    assert!(matches!(received(&unknown), TableError::Forgotten));
    let not_safe = examples().into_iter().filter(|error| !error.is_retry_safe());
    assert!(not_safe.map(|error| error.kind()).eq(["Forgotten", "Unrecognized"]));
}

#[test]
fn an_error_of_a_newer_release_or_with_bad_details_keeps_its_text() {
    let errors = [
        sent("Future", &[]),
        sent("NoQuorum", &["Future"]),
        sent("NoQuorum", &["Stuck"]),
        sent("Halted", &["Future"]),
        sent("Busy", &["key", "not a node"]),
        sent("TooLarge", &["tables", "many", "1"]),
        sent("BadValue", &[]),
    ];
    for error in errors.iter().map(received) {
        assert_eq!((error.kind(), &*error.to_string()), ("Unrecognized", "the sender's text"));
    }
}

#[test]
fn details_that_a_newer_release_appends_are_ignored() {
    assert_eq!(received(&sent("BadValue", &["why", "more"])).kind(), "BadValue");
    let error = received(&sent("TooLarge", &["future things", "2", "1", "more"]));
    assert!(matches!(error, TableError::TooLarge { what: "units", size: 2, size_max: 1 }));
}
