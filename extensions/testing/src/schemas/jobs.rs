//! The entries of jobs, and the verdicts on changes to their parameters.
//!
//! A stored argument goes to the parameter that has its name, or else to a new parameter at its position.

use starlings_runtime::service::Interface;

use super::difference::{Difference, Extent, differences};
use super::messages::describe;
use super::part::{Part, escaped};
use super::samples::Sample;
use super::{SchemaChange, SchemaError, Verdict};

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
    let mut changes = Vec::new();
    let mut note = |verdict, path: &str, text: &str| {
        changes.push(SchemaChange::new(verdict, &new.label, path, text));
    };
    let Some(old) = old else {
        return vec![SchemaChange::new(Verdict::Compatible, &new.label, "", "was added")];
    };
    let has_names = old.kind == "named";
    let mut matched = Vec::new();
    for (index, before) in old.parts.iter().enumerate() {
        let renamed = new.parts.get(index).filter(|it| old.part(&it.label).is_none());
        let Some(after) = new.part(&before.label).or(renamed) else {
            match (has_names, before.class()) {
                (false, _) => note(
                    Verdict::Breaks,
                    &before.label,
                    "was removed; without `named_values`, waiting jobs fail",
                ),
                (true, "option") => note(Verdict::Compatible, &before.label, "was removed"),
                (true, _) => note(Verdict::OldBuildsCannotRead, &before.label, "was removed"),
            }
            continue;
        };
        if after.label != before.label {
            note(
                Verdict::Compatible,
                &after.label,
                &format!("was renamed, and gets the argument `{}` of waiting jobs", before.label),
            );
        }
        matched.push(&after.label);
        for Difference { path, text, extent } in differences(before, after, &after.label) {
            match extent {
                Extent::Positional if has_names => note(Verdict::Compatible, &path, &text),
                Extent::ContentShown => note(Verdict::Compatible, &path, &text),
                Extent::VariantAdded => note(Verdict::OldBuildsCannotRead, &path, &text),
                Extent::Positional | Extent::Changed => note(
                    Verdict::Breaks,
                    &path,
                    &format!("{text}; unless serde converts or fills it in, waiting jobs fail"),
                ),
            }
        }
    }
    for added in new.parts.iter().filter(|it| !matched.contains(&&it.label)) {
        match (has_names, added.class()) {
            (true, "option") => note(Verdict::Compatible, &added.label, "was added"),
            (false, "option") => note(Verdict::OldBuildsCannotRead, &added.label, "was added"),
            _ => note(
                Verdict::Breaks,
                &added.label,
                "was added; waiting jobs fail unless it is an `Option`",
            ),
        }
    }
    if changes.is_empty() && old != *new {
        changes.push(SchemaChange::new(
            Verdict::Compatible,
            &new.label,
            "",
            "the order or the encoding of its parameters changed",
        ));
    }
    changes
}
