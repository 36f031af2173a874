//! Judges a stored sample that both builds can decode, by comparing the values that they read from its bytes.
//!
//! It reports only harm. A sample has small numbers, so the types of its parts stand in for other values.

use super::Verdict;
use super::describer::Encoding;
use super::part::{MAP_VALUE, Part, joined};
use super::rules::Rule;

pub(super) struct Finding {
    pub(super) verdict: Verdict,
    pub(super) path: String,
    pub(super) text: String,
}

impl Finding {
    pub(super) fn new(verdict: Verdict, path: &str, text: &str) -> Self {
        Self { verdict, path: path.to_owned(), text: text.to_owned() }
    }
}

/// One place within a sample.
#[derive(Clone)]
pub(super) struct Reading<'a> {
    encoding: Encoding,
    path: String,
    /// The type at this place, as all samples of the locked build show it.
    locked_type: Option<&'a Part>,
    /// The same for the current build.
    current_type: Option<&'a Part>,
    /// What the locked build accepts at this place.
    locked_rules: Option<&'a Part>,
}

impl<'a> Reading<'a> {
    pub(super) const fn new(
        encoding: Encoding,
        locked: &'a Part,
        current: &'a Part,
        rules: &'a Part,
    ) -> Self {
        Self {
            encoding,
            path: String::new(),
            locked_type: Some(locked),
            current_type: Some(current),
            locked_rules: Some(rules),
        }
    }

    /// `old` is what the locked build has read here, and `new` is what the current build reads.
    pub(super) fn compare(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let is_named = self.encoding == Encoding::Named;
        let is_as_long = old.parts.len() == new.parts.len();
        match (old.class(), new.class()) {
            ("option", "option") | ("tuple", "tuple") if is_as_long => self.by_position(old, new),
            ("option", "option") => self.misread(old, new),
            ("option", _) => self.found(
                Verdict::Breaks,
                "is not optional any more; reading a stored `None` fails with BadValue",
            ),
            (_, "option") if !new.parts.is_empty() => {
                let text = "became optional; old builds fail with BadValue on `None`";
                let mut found = self.found(Verdict::OldBuildsCannotRead, text);
                found.extend(new.parts.iter().flat_map(|content| self.compare(old, content)));
                found
            }
            ("enum", "enum") => self.variants(old, new),
            ("list", "list") if is_as_long => self.items(old, new),
            ("map", "map") => self.by_name(old, new),
            ("struct" | "map", "struct" | "map") if is_named => self.by_name(old, new),
            // Only `skip_serializing_if` lets a positional value be read with another number of fields.
            ("struct", "struct") if !is_as_long && has_subset_of_fields(old, new) => {
                self.by_name(old, new)
            }
            ("struct" | "tuple", "struct" | "tuple") if !is_named && is_as_long => {
                self.by_position(old, new)
            }
            _ if !has_same_data(old, new) => self.misread(old, new),
            _ => self.retyped(old, new),
        }
    }

    fn by_position(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let pairs = old.parts.iter().zip(&new.parts);
        let found = pairs.flat_map(|(before, after)| {
            let inner = self.within(before, after);
            let has_moved = before.label != after.label
                && (new.part(&before.label).is_some() || old.part(&after.label).is_some());
            if has_moved {
                let text =
                    format!("is read as `{}`, since fields are stored by position", after.label);
                return inner.found(Verdict::Misread, &text);
            }
            inner.compare(before, after)
        });
        found.collect()
    }

    fn by_name(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let was_known = |it: &&Part| self.locked_type.and_then(|old| old.part(&it.label)).is_some();
        let (restored, mut added): (Vec<_>, Vec<_>) =
            new.parts.iter().filter(|it| old.part(&it.label).is_none()).partition(was_known);
        let mut found = Vec::new();
        let mut dropped = Vec::new();
        for before in &old.parts {
            if let Some(after) = new.part(&before.label) {
                found.extend(self.within(before, after).compare(before, after));
            } else if let Some(index) = added.iter().position(|it| has_same_data(before, it))
                && !before.is_empty()
            {
                let after = added.remove(index);
                found.extend(self.within(before, after).renamed(before, after));
            } else {
                dropped.push(before);
            }
        }
        // The current type also has the fields that `skip_serializing_if` leaves out of `new`.
        let fields = self.current_type.filter(|it| it.class() == "struct").map(|it| &it.parts);
        let is_unread = |it: &&Part| new.part(&it.label).is_none() && !was_known(it);
        added.extend(fields.into_iter().flatten().filter(is_unread));
        found.extend(dropped.iter().flat_map(|it| self.within(it, it).dropped(it, &added)));
        found.extend(restored.iter().flat_map(|it| self.within(it, it).restored(it)));
        found
    }

    /// A field that `skip_serializing_if` has left out in the locked build, but not in the current one.
    fn restored(&self, field: &Part) -> Vec<Finding> {
        if field.is_empty() || !self.old_builds_accept(Rule::EmptyDefault) {
            return Vec::new();
        }
        self.found(
            Verdict::Misread,
            "is not stored when it is empty, and is then read as another default",
        )
    }

    /// A field or variant that has an alias for its old name.
    fn renamed(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let text = format!("was renamed to `{}`; old builds do not know the new name", new.label);
        let mut found = self.found(Verdict::OldBuildsCannotRead, &text);
        found.extend(self.compare(old, new));
        found
    }

    /// A field that the current build ignores. `defaulted` are the new fields beside it, which got no stored data.
    fn dropped(&self, field: &Part, defaulted: &[&Part]) -> Vec<Finding> {
        // The type still has the field, so `skip_serializing_if` has left out its default.
        if self.current_type.is_some_and(|it| it.label == field.label) {
            if !field.is_empty() {
                return self
                    .found(Verdict::Misread, "loses its stored value, and gets its default");
            }
            if self.old_builds_accept(Rule::EmptyDefault) {
                return Vec::new();
            }
            let text = "is not written when it is empty; old builds fail with BadValue without it, or read another default";
            return self.found(Verdict::OldBuildsCannotRead, text);
        }
        // An empty field looks the same whether it is lost or renamed. Another sample has it filled.
        let is_emptied = |it: &&Part| Rule::Empty.holds_at(it);
        if field.is_empty() && self.locked_rules.is_some_and(|it| it.all().iter().any(is_emptied)) {
            return Vec::new();
        }
        match defaulted.iter().find(|it| it.kind == field.kind).or_else(|| defaulted.first()) {
            Some(Part { label, .. }) => {
                let text = format!(
                    "is dropped, and `{label}` gets its default; if the field was renamed, add \
                     `#[serde(alias = \"{}\")]`",
                    field.label
                );
                self.found(Verdict::Misread, &text)
            }
            None if self.old_builds_accept(Rule::Missing) => Vec::new(),
            None => self.found(
                Verdict::OldBuildsCannotRead,
                "was removed; old builds fail with BadValue without it",
            ),
        }
    }

    fn old_builds_accept(&self, rule: Rule) -> bool {
        self.locked_rules.is_some_and(|rules| rule.holds_at(rules))
    }

    fn variants(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let (Some(before), Some(after)) = (old.parts.first(), new.parts.first()) else {
            return self.misread(old, new);
        };
        let inner = self.within(before, after);
        if before.label == after.label {
            inner.compare(before, after)
        } else if self.locked_type.and_then(|it| it.part(&after.label)).is_some() {
            inner.found(Verdict::Misread, &format!("is read as the variant `{}`", after.label))
        } else {
            inner.renamed(before, after)
        }
    }

    /// A set may return its items in any order, so an item is compared with its equal if there is one.
    fn items(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let found = old.parts.iter().zip(&new.parts).flat_map(|(before, in_place)| {
            let mut candidates = std::iter::once(in_place).chain(&new.parts);
            let after = candidates.find(|it| has_same_data(before, it)).unwrap_or(in_place);
            self.within(before, after).compare(before, after)
        });
        found.collect()
    }

    /// The data is the same, but other values of the old type may not fit the new one, or the other way round.
    fn retyped(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let before = old.kind.as_str();
        let after = new.kind.as_str();
        let is_primitive = |kind| Range::of(kind).is_some();
        let found = |verdict, consequence| {
            self.found(verdict, &format!("{before} became {after}; {consequence}"))
        };
        if before == after {
            Vec::new()
        } else if Range::of(after).zip(Range::of(before)).is_some_and(|(new, old)| new.holds(old)) {
            // MessagePack has no such numbers, so they are stored as bytes.
            let is_bytes = self.encoding == Encoding::Named && matches!(after, "u128" | "i128");
            let consequence = if is_bytes {
                "old builds cannot read any new value"
            } else {
                "old builds cannot read values beyond their own range"
            };
            found(Verdict::OldBuildsCannotRead, consequence)
        } else if matches!(after, "f32" | "f64") && is_primitive(before) {
            found(Verdict::Misread, "stored values lose precision")
        } else if is_primitive(before) && is_primitive(after) {
            found(
                Verdict::Breaks,
                "reading a stored value beyond the new range fails with BadValue",
            )
        } else if self.encoding == Encoding::Named {
            found(Verdict::OldBuildsCannotRead, "old builds may not read the new representation")
        } else {
            Vec::new()
        }
    }

    fn misread(&self, old: &Part, new: &Part) -> Vec<Finding> {
        let show = |part: &Part| format!("{} {}", part.kind, part.data().join(", "));
        self.found(Verdict::Misread, &format!("the stored {} is read as {}", show(old), show(new)))
    }

    fn found(&self, verdict: Verdict, text: &str) -> Vec<Finding> {
        vec![Finding::new(verdict, &self.path, text)]
    }

    /// The place of a part, which the two builds may label differently.
    fn within(&self, old: &Part, new: &Part) -> Self {
        let part =
            |whole: Option<&'a Part>, label| whole?.part(label).or_else(|| whole?.part(MAP_VALUE));
        let locked_type = part(self.locked_type, &old.label);
        Self {
            encoding: self.encoding,
            // The values of a map share a path, whatever their keys are.
            path: joined(&self.path, &locked_type.unwrap_or(old).label),
            locked_type,
            current_type: part(self.current_type, &new.label),
            locked_rules: part(self.locked_rules, &old.label),
        }
    }
}

/// Whether the fields of one struct are among those of the other.
fn has_subset_of_fields(old: &Part, new: &Part) -> bool {
    let is_within =
        |few: &Part, all: &Part| few.parts.iter().all(|it| all.part(&it.label).is_some());
    is_within(old, new) || is_within(new, old)
}

/// Whether both have the same data, however it is grouped and ordered.
fn has_same_data(old: &Part, new: &Part) -> bool {
    fn words(part: &Part) -> Vec<&str> {
        let mut words: Vec<_> = part.data().into_iter().flat_map(|it| it.split(' ')).collect();
        words.sort_unstable();
        words
    }
    words(old) == words(new)
}

/// The values that a primitive type represents exactly.
#[derive(Clone, Copy)]
struct Range {
    /// For a number, without the sign. A text counts as wider than a character.
    bits: u32,
    is_signed: bool,
    has_fractions: bool,
}

impl Range {
    fn of(kind: &str) -> Option<Self> {
        let whole = |bits, is_signed| Self { bits, is_signed, has_fractions: false };
        let float = |bits| Self { bits, is_signed: true, has_fractions: true };
        Some(match kind {
            "f32" => float(f32::MANTISSA_DIGITS),
            "f64" => float(f64::MANTISSA_DIGITS),
            "char" => whole(u32::BITS, false),
            "string" => whole(u32::MAX, false),
            "u8" | "u16" | "u32" | "u64" | "u128" => whole(kind.get(1..)?.parse().ok()?, false),
            "i8" | "i16" | "i32" | "i64" | "i128" => {
                whole(kind.get(1..)?.parse::<u32>().ok()? - 1, true)
            }
            _ => return None,
        })
    }

    const fn holds(self, other: Self) -> bool {
        self.bits >= other.bits
            && (self.is_signed || !other.is_signed)
            && (self.has_fractions || !other.has_fractions)
    }
}
