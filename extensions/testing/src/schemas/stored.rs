//! The entries of tables and other stored types, and the verdicts on their changes.
//!
//! An entry has encoded samples, each with the value that the last accepted build read from it. A later build decodes the
//! same bytes: a failure breaks the upgrade, and another value is judged by `reading`.

use std::collections::BTreeSet;

use super::difference::differences;
use super::part::{Part, escaped, from_hex, hex};
use super::reading::{Finding, Reading};
use super::samples::{Encoded, Sample, StoredType, Writer};
use super::{SchemaChange, SchemaError, Verdict};

const KEY: &str = "key";
const GIVEN: &str = "samples from the test";
const SAMPLE: &str = "sample";
const VALUE: &str = "value";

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
        if !given.is_empty() {
            entry.parts.push(Part::line(GIVEN, given.len().to_string()));
        }
        for encoded in self.values.samples(&self.label, writer, &given)? {
            let sample = self.read(encoded);
            entry.parts.push(
                sample.map_err(|reason| SchemaError::BadSample { type_name, reason })?.part(),
            );
        }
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
        let (locked, current) = (samples_of(&old), samples_of(&new));
        let mut found = Vec::new();
        let mut kept = self.read_again(&locked, &current, &mut found);
        found.extend(self.added_variants(&kept, &current));
        for sample in current {
            if kept.iter().all(|earlier| earlier.encoded != sample.encoded) {
                kept.push(sample);
            }
        }
        if found.is_empty() {
            let harmless = differences(&type_of(&locked), &type_of(&kept), "").into_iter();
            found.extend(harmless.map(|it| self.change(Verdict::Compatible, &it.path, &it.text)));
        }
        found.extend(self.setting_changes(&old, &new));
        if found.is_empty() {
            // Samples from the test may differ from run to run, as a time does.
            return old;
        }
        changes.append(&mut found);
        new.parts.retain(|part| part.label != SAMPLE);
        new.parts.extend(kept.into_iter().map(Recorded::part));
        new
    }

    /// Reads the locked samples with the current type, and returns those that can be read.
    fn read_again(
        &self,
        locked: &[Recorded],
        current: &[Recorded],
        found: &mut Vec<SchemaChange>,
    ) -> Vec<Recorded> {
        let (locked_type, current_type) = (type_of(locked), type_of(current));
        let (mut readable, mut failure) = (Vec::new(), None);
        for sample in locked {
            match self.read(sample.encoded.clone()) {
                Ok(read) => {
                    let reading =
                        Reading::new(sample.encoded.encoding(), &locked_type, &current_type);
                    for Finding { verdict, path, text } in
                        reading.compare(&sample.value, &read.value)
                    {
                        found.push(self.change(verdict, &path, &text));
                    }
                    readable.push(read);
                }
                Err(reason) => failure = failure.or(Some(reason)),
            }
        }
        found.extend(failure.map(|reason| self.unreadable(&locked_type, &current_type, &reason)));
        readable
    }

    fn read(&self, encoded: Encoded) -> Result<Recorded, String> {
        Ok(Recorded { value: self.values.read(&encoded)?.labelled(VALUE), encoded })
    }

    /// The decoder does not say where it has failed, so this names all differences between the types.
    fn unreadable(&self, locked_type: &Part, current_type: &Part, reason: &str) -> SchemaChange {
        let consequence = format!("reading a stored value fails with BadValue ({reason})");
        let found = differences(locked_type, current_type, "");
        let Some((first, others)) = found.split_first() else {
            return self.change(Verdict::Breaks, "", &consequence);
        };
        let others: String =
            others.iter().map(|it| format!(", {}: {}", it.path, it.text)).collect();
        self.change(Verdict::Breaks, &first.path, &format!("{}{others}; {consequence}", first.text))
    }

    fn added_variants(&self, earlier: &[Recorded], current: &[Recorded]) -> Vec<SchemaChange> {
        let (known, all) = (variants_of(earlier), variants_of(current));
        // Old builds never meet an enum that is new as a whole: it is in a new field or variant.
        let is_of_known_enum =
            |new: &&Variant<'_>| known.iter().any(|it| it.enum_name == new.enum_name);
        let added =
            all.difference(&known).filter(is_of_known_enum).map(|Variant { enum_name, name }| {
                let text = "was added; old builds fail with BadValue on a value that has it";
                self.change(Verdict::OldBuildsCannotRead, &format!("{enum_name}::{name}"), text)
            });
        added.collect()
    }

    fn setting_changes(&self, old: &Part, new: &Part) -> Vec<SchemaChange> {
        let mut found = Vec::new();
        let (before, after) = (old.text_of(KEY), new.text_of(KEY));
        if before != after {
            let text = format!("{before} became {after}; opening the table fails with WrongKey");
            found.push(self.change(Verdict::Breaks, KEY, &text));
        }
        if old.kind != new.kind {
            let text =
                format!("{} values became {}; nodes read both encodings", old.kind, new.kind);
            found.push(self.change(Verdict::Compatible, "", &text));
        }
        if old.text_of(GIVEN) != new.text_of(GIVEN) {
            found.push(self.change(Verdict::Compatible, "", "the test gives other samples"));
        }
        found
    }

    fn change(&self, verdict: Verdict, path: &str, text: &str) -> SchemaChange {
        SchemaChange::new(verdict, &self.label, path, text)
    }
}

impl Recorded {
    fn parse(part: &Part) -> Option<Self> {
        let form = u64::from_be_bytes(from_hex(&part.kind)?.try_into().ok()?);
        let encoded = Encoded { bytes: from_hex(part.value.as_ref()?)?, form };
        Some(Self { encoded, value: part.part(VALUE)?.clone() })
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
    match entry.parts.iter().filter(|part| part.label == SAMPLE).count() {
        0 => Some("has no sample"),
        count if count != samples_of(entry).len() => {
            Some("has a sample without a hexadecimal form, hexadecimal bytes or a value")
        }
        _ if entry.label.starts_with("table ") && entry.part(KEY).is_none() => Some("has no key"),
        _ => None,
    }
}

/// The change for an entry that this build does not have; `None` if it is not that of a stored type.
pub(super) fn removed(entry: &Part) -> Option<SchemaChange> {
    let text =
        "is not declared by the test; values that are stored under this name are not checked";
    entry.part(SAMPLE).map(|_| SchemaChange::new(Verdict::Compatible, &entry.label, "", text))
}

fn samples_of(entry: &Part) -> Vec<Recorded> {
    entry.parts.iter().filter(|part| part.label == SAMPLE).filter_map(Recorded::parse).collect()
}

fn type_of(samples: &[Recorded]) -> Part {
    Part::type_of(&samples.iter().map(|sample| &sample.value).collect::<Vec<_>>())
}

fn variants_of(samples: &[Recorded]) -> BTreeSet<Variant<'_>> {
    let parts = samples.iter().flat_map(|sample| sample.value.all());
    parts
        .filter_map(|it| {
            Some(Variant { enum_name: it.enum_name()?, name: &it.parts.first()?.label })
        })
        .collect()
}
