//! What a build accepts at each place of a stored type. The lock cannot run an old build, so it consults that build's
//! rules to judge the values that the current build writes.
//!
//! The rules are a tree of parts with the shape of the type. The value of a part lists what was accepted there, so
//! whatever was not tried counts as refused.

use starlings_runtime::internal::ordered::OrdSet;

use super::Verdict;
use super::describer::FLATTENED;
use super::part::{MAP_VALUE, Part, escaped, joined};
use super::reading::Finding;

const SEPARATOR: &str = ", ";
const VARIANT: &str = "variant ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// Zero, `false`, `None`, or an empty text or collection can be stored.
    Empty,
    /// A larger or negative number, or an arbitrary text can be stored.
    Unusual,
    /// A list keeps an item that occurs twice.
    Repeated,
    /// A named value can be read without this field.
    Missing,
    /// The missing field is read as empty.
    EmptyDefault,
    /// A named value can be read although this struct has an unknown field.
    UnknownFields,
    /// The type asks the data what it is, so only samples show its parts.
    Opaque,
}

/// The rules about values, each with a description of those values.
const VALUES: [(Rule, &str); 3] = [
    (Rule::Empty, "zero or empty values"),
    (Rule::Unusual, "arbitrary numbers or texts"),
    (Rule::Repeated, "repeated items"),
];

impl Rule {
    pub(super) fn holds_at(self, rules: &Part) -> bool {
        words(rules).contains(self.word())
    }

    pub(super) fn add_to(self, rules: &mut Part) {
        add_word(rules, self.word());
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Unusual => "unusual",
            Self::Repeated => "repeated",
            Self::Missing => "missing",
            Self::EmptyDefault => "empty default",
            Self::UnknownFields => "unknown fields",
            Self::Opaque => "opaque",
        }
    }
}

/// Compares the rules of two builds.
#[derive(Default)]
pub(super) struct Comparison {
    /// Whether either build stores values with their names.
    pub(super) has_names: bool,
    /// What the current build writes, but old builds may not read.
    pub(super) widened: Vec<Finding>,
    /// What old builds accepted, but the current build does not.
    pub(super) narrowed: Vec<Finding>,
}

impl Comparison {
    pub(super) fn compare(&mut self, old: &Part, new: &Part, path: &str) {
        let is_lost = |rule: Rule| rule.holds_at(old) && !rule.holds_at(new);
        for (rule, values) in VALUES.into_iter().filter(|_| old.class() == new.class()) {
            if is_lost(rule) {
                self.narrow(
                    path,
                    &format!("old builds store {values} here, but this build cannot"),
                );
            } else if rule.holds_at(new) && !rule.holds_at(old) {
                self.widen(path, &format!("accepts {values}; old builds refuse or alter them"));
            }
        }
        if self.has_names && is_lost(Rule::Missing) {
            self.narrow(
                path,
                "has lost its default; reading a value without it fails with BadValue",
            );
        }
        self.compare_variants(old, new, path);
        let is_struct = |part: &Part| matches!(part.class(), "struct" | "tuple" | FLATTENED);
        let has_fields = is_struct(old) && is_struct(new);
        let is_by_position = has_fields && !self.has_names && old.parts.len() == new.parts.len();
        let is_closed = has_fields && old.kind != "tuple" && !Rule::UnknownFields.holds_at(old);
        for (index, part) in new.parts.iter().enumerate() {
            let path = joined(path, &part.label);
            match if is_by_position { old.parts.get(index) } else { old.part(&part.label) } {
                Some(before) => self.compare(before, part, &path),
                None if is_closed && self.has_names => {
                    self.widen(
                        &path,
                        "was added; old builds deny unknown fields, and fail with BadValue",
                    );
                }
                None => {}
            }
        }
    }

    /// serde lists aliases among the variants, so a new alias counts as a new variant.
    fn compare_variants(&mut self, old: &Part, new: &Part, path: &str) {
        let known = variants(old);
        for name in variants(new).difference(&known).filter(|_| !known.is_empty()) {
            let label =
                new.enum_name().map_or_else(|| (*name).to_owned(), |it| format!("{it}::{name}"));
            self.widened.push(added_variant(joined(path, &label)));
        }
    }

    fn widen(&mut self, path: &str, text: &str) {
        self.widened.push(Finding::new(Verdict::OldBuildsCannotRead, path, text));
    }

    fn narrow(&mut self, path: &str, text: &str) {
        self.narrowed.push(Finding::new(Verdict::Breaks, path, text));
    }
}

pub(super) fn added_variant(path: String) -> Finding {
    let text = "was added; old builds fail with BadValue on a value that has it".to_owned();
    Finding { verdict: Verdict::OldBuildsCannotRead, path, text }
}

/// The rules at `path`, which are created for the raw part `value` if they do not exist.
pub(super) fn entry<'a>(rules: &'a mut Part, path: &[String], value: &Part) -> &'a mut Part {
    let rules = path.iter().fold(rules, |whole, label| {
        let index = whole.parts.iter().position(|it| it.label == *label).unwrap_or_else(|| {
            // Variants are sorted, since a set returns them in any order.
            let is_before = |it: &Part| whole.class() != "enum" || it.label < *label;
            let index = whole.parts.partition_point(is_before);
            whole.parts.insert(index, Part::line(label, ""));
            index
        });
        whole.parts.get_mut(index).expect("the part was found or inserted at this index")
    });
    if rules.kind.is_empty() {
        rules.kind.clone_from(&value.kind);
    }
    rules
}

pub(super) fn add_variants(rules: &mut Part, names: &[&str]) {
    for name in names {
        add_word(rules, &format!("{VARIANT}{}", escaped(name).replace(',', "\\x2c")));
    }
}

/// The types that `value` shows at its opaque places, each with its path.
pub(super) fn opaque_types(rules: &Part, value: &Part, path: &str) -> Vec<(String, Part)> {
    if Rule::Opaque.holds_at(rules) {
        return vec![(path.to_owned(), Part::type_of(&[value]).labelled(""))];
    }
    let within = value.parts.iter().filter_map(|part| {
        let rules = rules.part(&part.label).or_else(|| rules.part(MAP_VALUE))?;
        Some(opaque_types(rules, part, &joined(path, &rules.label)))
    });
    within.flatten().collect()
}

pub(super) fn has_opaque_part(rules: &Part) -> bool {
    rules.all().into_iter().any(|it| Rule::Opaque.holds_at(it))
}

fn variants(rules: &Part) -> OrdSet<&str> {
    words(rules).into_iter().filter_map(|word| word.strip_prefix(VARIANT)).collect()
}

fn words(rules: &Part) -> OrdSet<&str> {
    rules.value.iter().flat_map(|value| value.split(SEPARATOR)).collect()
}

fn add_word(rules: &mut Part, word: &str) {
    let mut words = words(rules);
    words.insert(word);
    rules.value = Some(Vec::from_iter(words).join(SEPARATOR));
}
