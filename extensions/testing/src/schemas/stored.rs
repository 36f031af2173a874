//! The entries of tables and other stored types, and the verdicts on their changes.
//!
//! An entry has encoded samples, each with the value that the last accepted build read from it. A later build decodes the
//! same bytes: a failure breaks the upgrade, and another value is judged by `reading`. The entry also has the `rules` of the
//! last accepted build, which show whether that build can read what a later one writes.

use starlings_runtime::internal::ordered::OrdSet;

use super::describer::Encoding;
use super::difference::{Extent, differences};
use super::edges::Edges;
use super::moves::{ChangedFields, moved_newtypes, unnamed_newtypes};
use super::part::{Part, escaped, from_hex, hex};
use super::reading::{Finding, Reading};
use super::rules::{self, Comparison};
use super::samples::{Encoded, Sample, StoredType, Stores, Writer};
use super::{SchemaChange, SchemaError, Verdict, outline, type_names};

const KEY: &str = "key";
const GIVEN: &str = "samples from the test";
const CACHED: &str = "may be cached or handed on";
/// Only in entries without a `TYPE`.
const NEWTYPES: &str = "newtypes";
const RULES: &str = "accepts";
const SAMPLE: &str = "sample";
const TYPE: &str = "type";
const VALUE: &str = "value";

const UNPROVEN: &str =
    "has new content in a tagged, untagged or flattened type; old builds may not read it";

/// A table or another stored type that the test has declared.
#[derive(Debug)]
pub(super) struct Store {
    pub(super) label: String,
    /// Set for a table.
    key_kind: Option<String>,
    pub(super) values: StoredType,
}

/// A sample, and the value that a build reads from it.
#[derive(Clone)]
struct Recorded {
    encoded: Encoded,
    value: Part,
}

/// What an entry says about the build that it was made from.
struct Build {
    samples: Vec<Recorded>,
    rules: Part,
}

/// A variant, by the name of its enum and its own.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Variant<'a> {
    enum_name: &'a str,
    name: &'a str,
}

impl Store {
    pub(super) fn table(name: &str, key_kind: &str, values: StoredType) -> Self {
        Self {
            label: format!("table {}", escaped(name)),
            key_kind: Some(escaped(key_kind)),
            values,
        }
    }

    pub(super) fn other(name: &str, values: StoredType) -> Self {
        Self { label: format!("stored {}", escaped(name)), key_kind: None, values }
    }

    /// The entry with the samples of this build alone.
    pub(super) fn entry(&self, writer: &Writer, given: &[Sample]) -> Result<Part, SchemaError> {
        let type_name = self.values.shape.type_name();
        let given: Vec<_> = given.iter().filter(|sample| sample.type_name == type_name).collect();
        let mut entry = Part::line(&self.label, writer.setting());
        entry.parts.extend(self.key_kind.as_ref().map(|kind| Part::line(KEY, kind)));
        if self.values.stores == Stores::All {
            entry.parts.push(Part::line(CACHED, "yes"));
        }
        if !given.is_empty() {
            entry.parts.push(Part::line(GIVEN, given.len().to_string()));
        }
        entry.parts.push(outline::describe(&self.values.shape.outline()).labelled(TYPE));
        let refused = |reason| SchemaError::BadSample { type_name, reason };
        let values = self.values.samples(&self.label, writer, &given)?;
        let mut edges = Edges::new(&self.values, writer);
        for row in values.iter().filter_map(|encodings| encodings.first()) {
            edges.explore(row).map_err(refused)?;
        }
        entry.parts.push(edges.rules.labelled(RULES));
        let mut samples = Vec::new();
        for encoded in values.into_iter().flatten().chain(edges.samples) {
            add_sample(&mut samples, self.read(encoded).map_err(refused)?);
        }
        entry.parts.extend(samples.into_iter().map(Recorded::part));
        Ok(entry)
    }

    /// Adds the changes from `old` to `new`, and returns the entry that records them.
    pub(super) fn compare(
        &self,
        old: Option<Part>,
        mut new: Part,
        changes: &mut Vec<SchemaChange>,
    ) -> Part {
        let Some(old) = old else {
            changes.push(self.change(Verdict::Compatible, "", "was added"));
            return new;
        };
        let locked = Build::of(&old);
        let current = Build::of(&new);
        let mut found = Vec::new();
        let mut kept = self.read_again(&locked, &current, &mut found);
        let is_read_alike = kept
            .iter()
            .zip(&locked.samples)
            .all(|(now, then)| Part::type_of(&[&now.value]) == Part::type_of(&[&then.value]));
        compare_rules(&locked, &current, &kept, &mut found);
        for sample in &current.samples {
            add_sample(&mut kept, sample.clone());
        }
        if found.is_empty() {
            found = other_differences(&locked, &current, &kept);
        }
        if found.is_empty() && (locked.rules != current.rules || !is_read_alike) {
            let text = "the type accepts or writes its values in another way";
            found.push(Finding::new(Verdict::Compatible, "", text));
        }
        compare_type_names(&old, &new, &locked, &mut found);
        found.extend(setting_changes(&old, &new));
        if found.is_empty() {
            // Samples from the test may differ from run to run, as a time does.
            return with_type_of(old, &new);
        }
        changes.extend(found.iter().map(|it| self.change(it.verdict, &it.path, &it.text)));
        new.parts.retain(|part| part.label != SAMPLE);
        new.parts.extend(kept.into_iter().map(Recorded::part));
        new
    }

    /// Reads the locked samples with the current type, and returns those that can be read.
    fn read_again(
        &self,
        locked: &Build,
        current: &Build,
        found: &mut Vec<Finding>,
    ) -> Vec<Recorded> {
        let locked_type = type_of(&locked.samples);
        let current_type = type_of(&current.samples);
        let changed = ChangedFields::between(&locked_type, &current_type);
        let mut readable = Vec::new();
        let mut failure = None;
        for sample in &locked.samples {
            match self.read(sample.encoded.clone()) {
                Ok(read) => {
                    let encoding = sample.encoded.encoding();
                    let reading =
                        Reading::new(encoding, &locked_type, &current_type, &locked.rules);
                    let mut findings = reading.compare(&sample.value, &read.value);
                    findings.extend(changed.misread_in(encoding, &sample.value, &read.value));
                    // The samples of one type mostly show the same harm, each with its own data.
                    for finding in findings {
                        add_finding(found, finding);
                    }
                    readable.push(read);
                }
                Err(reason) => failure = failure.or(Some(reason)),
            }
        }
        found.extend(failure.map(|reason| unreadable(&locked_type, &current_type, &reason)));
        readable
    }

    fn read(&self, encoded: Encoded) -> Result<Recorded, String> {
        Ok(Recorded { value: self.values.read(&encoded)?.labelled(VALUE), encoded })
    }

    fn change(&self, verdict: Verdict, path: &str, text: &str) -> SchemaChange {
        SchemaChange::new(verdict, &self.label, path, text)
    }
}

impl Build {
    fn of(entry: &Part) -> Self {
        Self { samples: samples_of(entry), rules: entry.part(RULES).cloned().unwrap_or_default() }
    }

    fn uses(&self, encoding: Encoding) -> bool {
        self.samples.iter().any(|sample| sample.encoded.encoding() == encoding)
    }

    fn opaque_types(&self, rules: &Part) -> Vec<(String, Part)> {
        self.samples.iter().flat_map(|it| rules::opaque_types(rules, &it.value, "")).collect()
    }
}

impl Recorded {
    fn parse(part: &Part) -> Option<Self> {
        let form = u64::from_be_bytes(from_hex(&part.kind)?.try_into().ok()?);
        let encoded = Encoded { bytes: from_hex(part.value.as_ref()?)?, form };
        Some(Self { encoded, value: part.part(VALUE).filter(|_| part.parts.len() == 1)?.clone() })
    }

    fn part(self) -> Part {
        let Encoded { bytes, form } = self.encoded;
        Part::new(hex(&form.to_be_bytes()), vec![self.value])
            .labelled(SAMPLE)
            .with_value(hex(&bytes))
    }
}

/// What is wrong with an entry that was read from the file.
pub(super) fn problem(entry: &Part) -> Option<&'static str> {
    let has_parts = |label: &&str| entry.part(label).is_some_and(|it| !it.parts.is_empty());
    match entry.parts.iter().filter(|part| part.label == SAMPLE).count() {
        0 => Some("has no sample"),
        count if count != samples_of(entry).len() => {
            Some("has a sample without a hexadecimal form, hexadecimal bytes or a value")
        }
        _ if entry.label.starts_with("table ") && entry.part(KEY).is_none() => Some("has no key"),
        _ if [KEY, CACHED, GIVEN].iter().any(has_parts) => Some("has a misplaced line"),
        _ if entry.part(RULES).is_none() => Some("has no line `accepts`"),
        _ => None,
    }
}

/// The change for an entry that this build does not have; `None` if it is not that of a stored type.
pub(super) fn removed(entry: &Part) -> Option<SchemaChange> {
    let text = "was removed or renamed; values that are stored under this name are left behind";
    let is_stored = entry.part(SAMPLE).is_some() || entry.label.starts_with("job ");
    is_stored.then(|| SchemaChange::new(Verdict::Breaks, &entry.label, "", text))
}

/// The decoder does not say where it has failed, so this names all differences between the types.
fn unreadable(locked_type: &Part, current_type: &Part, reason: &str) -> Finding {
    let consequence = format!("reading a stored value fails with BadValue ({reason})");
    let found = differences(locked_type, current_type, "");
    let Some((first, others)) = found.split_first() else {
        return Finding::new(Verdict::Breaks, "", &consequence);
    };
    let others: String = others.iter().map(|it| format!(", {}: {}", it.path, it.text)).collect();
    Finding::new(Verdict::Breaks, &first.path, &format!("{}{others}; {consequence}", first.text))
}

/// Adds what reading the locked samples does not show. `readable` are those samples as the current build reads them.
fn compare_rules(locked: &Build, current: &Build, readable: &[Recorded], found: &mut Vec<Finding>) {
    let known = variants_of(readable);
    let written = variants_of(&current.samples);
    let has_names = locked.uses(Encoding::Named) || current.uses(Encoding::Named);
    let mut comparison = Comparison { has_names, ..Comparison::default() };
    comparison.compare(&locked.rules, &current.rules, "");
    // The rules name the place of a failure that the decoder has reported without one.
    if found.iter().all(|it| it.verdict > Verdict::Breaks || it.path.is_empty()) {
        found.append(&mut comparison.narrowed);
    }
    found.append(&mut comparison.widened);
    // The rules have no variants for an enum with `#[serde(other)]`. Old builds never meet an enum that is new as a
    // whole: it is in a new field or variant.
    for Variant { enum_name, name } in written.difference(&known) {
        let path = format!("{enum_name}::{name}");
        if known.iter().any(|it| it.enum_name == *enum_name)
            && !found.iter().any(|it| it.path.ends_with(&path))
        {
            found.push(rules::added_variant(path));
        }
    }
    if found.is_empty() {
        let known = locked.opaque_types(&locked.rules);
        let unknown =
            current.opaque_types(&locked.rules).into_iter().filter(|it| !known.contains(it));
        found.extend(
            unknown.map(|(path, _)| Finding::new(Verdict::OldBuildsCannotRead, &path, UNPROVEN)),
        );
    }
}

/// The differences between the types, where neither the samples nor the rules have shown harm.
fn other_differences(locked: &Build, current: &Build, kept: &[Recorded]) -> Vec<Finding> {
    // No locked sample shows how old builds read an encoding that they have never written.
    let is_new = |encoding| current.uses(encoding) && !locked.uses(encoding);
    let (verdict, consequence) = if is_new(Encoding::Named) || is_new(Encoding::Positional) {
        (
            Verdict::OldBuildsCannotRead,
            "; some values also get another encoding, which old builds may not read after this change",
        )
    } else {
        (Verdict::Compatible, "")
    };
    let found = differences(&type_of(&locked.samples), &type_of(kept), "").into_iter();
    // Where an enum occurs in several places, each place shows only some of its variants.
    let found = found.filter(|it| it.extent != Extent::VariantAdded);
    found.map(|it| Finding::new(verdict, &it.path, &format!("{}{consequence}", it.text))).collect()
}

/// Adds the named types that have moved, or else any other change of the outline. The name of the whole type is ignored.
fn compare_type_names(old: &Part, new: &Part, locked: &Build, found: &mut Vec<Finding>) {
    let Some(current_type) = new.part(TYPE) else { return };
    let (moved, has_changed) = if let Some(locked_type) = old.part(TYPE) {
        let encodings = [Encoding::Named, Encoding::Positional].into_iter();
        let moved = encodings
            .filter(|encoding| locked.uses(*encoding))
            .flat_map(|encoding| type_names::moved(locked_type, current_type, encoding));
        (moved.collect(), locked_type.parts != current_type.parts)
    } else {
        let before = old.part(NEWTYPES).cloned().unwrap_or_default();
        let after = Part::new("", unnamed_newtypes(current_type));
        (moved_newtypes(&before, &after), before.parts != after.parts)
    };
    for finding in moved {
        add_finding(found, finding);
    }
    if found.is_empty() && has_changed {
        found.push(Finding::new(Verdict::Compatible, "", "its parts were renamed or rearranged"));
    }
}

/// Gives an unchanged entry the current outline, so that `accept` adds one to an entry that has none.
fn with_type_of(mut old: Part, new: &Part) -> Part {
    old.parts.retain(|part| part.label != TYPE && part.label != NEWTYPES);
    let index = old.parts.iter().position(|part| part.label == RULES).unwrap_or_default();
    old.parts.splice(index..index, new.part(TYPE).cloned());
    old
}

/// Keeps one finding for each verdict and path.
fn add_finding(found: &mut Vec<Finding>, finding: Finding) {
    if !found.iter().any(|it| it.verdict == finding.verdict && it.path == finding.path) {
        found.push(finding);
    }
}

fn setting_changes(old: &Part, new: &Part) -> Vec<Finding> {
    let mut found = Vec::new();
    let before = old.text_of(KEY);
    let after = new.text_of(KEY);
    if before != after {
        let text = format!("{before} became {after}; opening the table fails with WrongKey");
        found.push(Finding::new(Verdict::Breaks, KEY, &text));
    }
    if old.kind != new.kind {
        let text = format!("{} values became {}; nodes read both encodings", old.kind, new.kind);
        found.push(Finding::new(Verdict::Compatible, "", &text));
    }
    if old.text_of(CACHED) != new.text_of(CACHED) {
        let text = "the test has switched between `saved` and `stored`";
        found.push(Finding::new(Verdict::Compatible, "", text));
    }
    let given = |entry: &Part| entry.text_of(GIVEN).parse::<usize>().unwrap_or_default();
    if given(new) > given(old) && old.part(RULES).is_some_and(rules::has_opaque_part) {
        let text = "the test gives more samples; if one of them has a new variant, old builds cannot read it";
        found.push(Finding::new(Verdict::OldBuildsCannotRead, "", text));
    } else if old.text_of(GIVEN) != new.text_of(GIVEN) {
        found.push(Finding::new(Verdict::Compatible, "", "the test gives other samples"));
    }
    found
}

fn add_sample(samples: &mut Vec<Recorded>, sample: Recorded) {
    if samples.iter().all(|earlier| earlier.encoded != sample.encoded) {
        samples.push(sample);
    }
}

fn samples_of(entry: &Part) -> Vec<Recorded> {
    entry.parts.iter().filter(|part| part.label == SAMPLE).filter_map(Recorded::parse).collect()
}

fn type_of(samples: &[Recorded]) -> Part {
    Part::type_of(&samples.iter().map(|sample| &sample.value).collect::<Vec<_>>())
}

fn variants_of(samples: &[Recorded]) -> OrdSet<Variant<'_>> {
    let parts = samples.iter().flat_map(|sample| sample.value.all());
    parts
        .filter_map(|it| {
            Some(Variant { enum_name: it.enum_name()?, name: &it.parts.first()?.label })
        })
        .collect()
}
