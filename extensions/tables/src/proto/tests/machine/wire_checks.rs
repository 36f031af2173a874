//! Checks the messages of a simulated node against its disk.

use starlings_replication::internal::proto::batch;

use crate::proto::Saved;
use crate::proto::wire::{Body, Entry, MEMBER, Position, Route};

/// The rule that a batch breaks, if it claims a vote or an entry that the sender's file does not have.
pub(super) fn unsaved_claim(bytes: &[u8], disk: Option<&Saved>) -> Option<&'static str> {
    let messages = batch::read(bytes).expect("a batch");
    let ((route, body), _) =
        messages.iter().find(|it| it.number == MEMBER)?.read::<(Route, Body)>()?;
    let disk = disk.filter(|disk| disk.identity.group == route.group);
    let term_is_saved = |term| disk.is_some_and(|disk| disk.identity.term >= term);
    if let Body::Appended(answer) = body {
        let is_saved =
            term_is_saved(answer.term) && disk.is_some_and(|disk| has(disk, answer.last));
        (answer.last.index > 0 && !is_saved).then_some("an acknowledged entry is saved")
    } else if let Body::Voted { term, is_granted: true } | Body::Vote { term, .. } = body {
        (!term_is_saved(term)).then_some("a vote is saved before it is sent")
    } else if let Body::Append(append) = body {
        let saved =
            disk.map_or(0, |disk| disk.snapshot.head.last.index + disk.entries.len() as u64);
        (!term_is_saved(append.term) || append.commit > saved)
            .then_some("a leader commits only what it has saved")
    } else {
        None
    }
}

fn has(disk: &Saved, position: Position) -> bool {
    let base = disk.snapshot.head.last;
    let mut positions = disk.entries.iter().scan(base, |last, entry| {
        let term = if let Entry::Term(term) = entry { *term } else { last.term };
        *last = Position { term, index: last.index + 1 };
        Some(*last)
    });
    position.index <= base.index || positions.any(|it| it == position)
}
