//! The entries of jobs, and the verdicts on changes to their parameters.
//!
//! A stored argument goes to the parameter that has its name, or else to a new parameter at its position.

use starlings_runtime::internal::durable::ArgumentMatch;
use starlings_runtime::internal::simulator::Interface;

use super::Verdict::{Breaks, Compatible, Misread, OldBuildsCannotRead};
use super::arguments::match_parts;
use super::difference::{Difference, Extent, differences};
use super::messages::describe;
use super::part::{Part, escaped};
use super::samples::Sample;
use super::{SchemaChange, SchemaError};

const MOVED: &str = "has moved; arguments are matched by position in schema 4 of Postgres, in a store that keeps no names, and in \
    a job that was stored without names";

/// Describes the parameters after the `Job`. `setting` is the encoding of stored values.
pub(super) fn entry(
    job: &Interface,
    setting: &str,
    samples: &[Sample],
) -> Result<Part, SchemaError> {
    let mut entry = Part::line(&format!("job {}", escaped(job.name)), setting);
    let signatures = job.operations.iter().filter_map(|operation| operation.signature);
    for (shape, name) in signatures.flat_map(|it| it.args.iter().zip(it.names)).skip(1) {
        entry.parts.push(describe(&entry, shape, name.trim_start_matches('_'), samples)?);
    }
    Ok(entry)
}

pub(super) fn compare(old: Option<Part>, new: &Part) -> Vec<SchemaChange> {
    let change =
        |verdict, path: &str, text: &str| SchemaChange::new(verdict, &new.label, path, text);
    let Some(old) = old else { return vec![change(Compatible, "", "was added")] };
    let mut changes = Vec::new();
    let mut note = |verdict, path: &str, text: &str| changes.push(change(verdict, path, text));
    let has_names = old.kind == "named";
    let count_only_in = |one: &Part, other: &Part| {
        one.parts.iter().filter(|it| other.part(&it.label).is_none()).count()
    };
    let (gone_count, new_count) = (count_only_in(&old, new), count_only_in(new, &old));
    let mut matched = Vec::new();
    let ArgumentMatch { targets, is_ambiguous } = match_parts(&old.parts, &new.parts);
    for (index, (before, target)) in old.parts.iter().zip(targets).enumerate() {
        let Some(after) = target.and_then(|target| new.parts.get(target)) else {
            let (verdict, text) = match (has_names, before.class()) {
                _ if is_ambiguous => {
                    (Breaks, "was removed while another was added; waiting jobs fail")
                }
                (false, _) => (Breaks, "was removed; with positional values, waiting jobs fail"),
                (true, "option") => (Compatible, "was removed"),
                (true, _) => (OldBuildsCannotRead, "was removed"),
            };
            note(verdict, &before.label, text);
            continue;
        };
        if after.label != before.label {
            // Among several names that change, the lock cannot tell which has become which.
            let verdict = if (gone_count, new_count) == (1, 1) { Compatible } else { Misread };
            let text =
                format!("was renamed, and gets the argument `{}` of waiting jobs", before.label);
            note(verdict, &after.label, &text);
        } else if target != Some(index) {
            note(Misread, &after.label, MOVED);
        }
        matched.push(&after.label);
        for Difference { path, text, extent } in differences(before, after, &after.label) {
            match extent {
                Extent::Positional if has_names => note(Compatible, &path, &text),
                Extent::ContentShown => note(Compatible, &path, &text),
                Extent::VariantAdded => note(OldBuildsCannotRead, &path, &text),
                Extent::Positional | Extent::Changed => note(
                    Breaks,
                    &path,
                    &format!("{text}; unless serde converts or fills it in, waiting jobs fail"),
                ),
            }
        }
    }
    for added in new.parts.iter().filter(|it| !matched.contains(&&it.label)) {
        match (has_names, added.class()) {
            (true, "option") => note(Compatible, &added.label, "was added"),
            (false, "option") => note(OldBuildsCannotRead, &added.label, "was added"),
            _ => {
                note(Breaks, &added.label, "was added; waiting jobs fail unless it is an `Option`");
            }
        }
    }
    if changes.is_empty() && old != *new {
        changes.push(change(Compatible, "", "the encoding of its parameters changed"));
    }
    changes
}
