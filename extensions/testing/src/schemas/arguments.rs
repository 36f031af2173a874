//! Applies the rule by which nodes match stored arguments, and judges the stored messages of durable actors by it.

use starlings_runtime::internal::durable::ArgumentMatch;
use starlings_runtime::internal::simulator::{Interface, OperationKind};

use super::SchemaChange;
use super::Verdict::{Breaks, Compatible, Misread, OldBuildsCannotRead};
use super::difference::{Difference, Extent, differences};
use super::messages::arguments;
use super::part::Part;

pub(super) fn match_parts(stored: &[Part], parameters: &[Part]) -> ArgumentMatch {
    let [stored, parameters] = [stored, parameters]
        .map(|parts| parts.iter().map(|part| part.label.as_str()).collect::<Vec<_>>());
    ArgumentMatch::new(&stored, &parameters)
}

/// Whether an actor has the hidden method through which stored messages arrive.
pub(super) fn is_durable(actor: &Interface) -> bool {
    let mut operations = actor.operations.iter();
    operations
        .any(|operation| matches!(operation.kind, OperationKind::Method("__starlings_durable")))
}

/// Judges the arguments of a durable actor's method whose names are gone. The verdicts on its ordinary messages cover the others.
pub(super) fn compare(old: &Part, new: &Part) -> Vec<SchemaChange> {
    let (stored, parameters) = (arguments(old), arguments(new));
    let ArgumentMatch { targets, is_ambiguous } = match_parts(stored, parameters);
    let mut changes = Vec::new();
    let mut note = |verdict, path: &str, text: &str| {
        changes.push(SchemaChange::new(verdict, &new.label, path, text));
    };

    let mut renamed = Vec::new();
    for (before, target) in stored.iter().zip(targets) {
        match target.and_then(|index| parameters.get(index)) {
            Some(after) if after.label != before.label => renamed.push((before, after)),
            None if is_ambiguous => {
                note(
                    Breaks,
                    &before.label,
                    "was removed while another was added; stored messages fail",
                );
            }
            Some(_) | None => {}
        }
    }

    // Among several names that change, the lock cannot tell which has become which.
    let is_plain = renamed.len() == 1 && stored.len() == parameters.len();
    for (before, after) in renamed {
        let text = format!("gets the argument `{}` of stored messages", before.label);
        note(if is_plain { Compatible } else { Misread }, &after.label, &text);

        for Difference { path, text, extent } in differences(before, after, &after.label) {
            match extent {
                Extent::ContentShown | Extent::Positional => {}
                Extent::VariantAdded => note(OldBuildsCannotRead, &path, &text),
                Extent::Changed => {
                    let text = format!(
                        "{text}; unless serde converts or fills it in, stored messages fail"
                    );
                    note(Breaks, &path, &text);
                }
            }
        }
    }
    changes
}
