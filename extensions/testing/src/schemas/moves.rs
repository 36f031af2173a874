//! Finds the parts of a stored type that have changed places although every sample can still be decoded.

use super::Verdict;
use super::describer::Encoding;
use super::outline::IN_NEWTYPE;
use super::part::{MAP_KEY, MAP_VALUE, Part, joined};
use super::reading::Finding;

/// A part of a type or of a value.
#[derive(Clone)]
struct LocatedPart<'a> {
    path: String,
    part: &'a Part,
    /// How many primitives come before it.
    offset: usize,
    /// The path of the innermost variant around it.
    variant: Option<String>,
}

/// The fields that only one of two builds has, anywhere in the type.
pub(super) struct ChangedFields<'a> {
    removed: Vec<LocatedPart<'a>>,
    /// Without the fields of new variants, which no stored value has.
    added: Vec<LocatedPart<'a>>,
}

impl<'a> ChangedFields<'a> {
    pub(super) fn between(locked_type: &'a Part, current_type: &'a Part) -> Self {
        let locked = fields(locked_type);
        let current = fields(current_type);
        let known_variants = parts_in(locked_type, &["enum"]);
        let is_in_known_variant = |it: &LocatedPart<'_>| {
            it.variant.as_ref().is_none_or(|path| has(&known_variants, path))
        };
        let is_added = |it: &&LocatedPart<'_>| !has(&locked, &it.path) && is_in_known_variant(it);
        Self {
            removed: locked.iter().filter(|it| !has(&current, &it.path)).cloned().collect(),
            added: current.iter().filter(is_added).cloned().collect(),
        }
    }

    /// Reports the fields that seem to have moved without their data. `old` and `new` are what the builds read from one sample.
    pub(super) fn misread_in(&self, encoding: Encoding, old: &Part, new: &Part) -> Vec<Finding> {
        let mut stored = fields(old);
        stored.retain(|it| has(&self.removed, &it.path));
        let mut read = fields(new);
        read.retain(|it| has(&self.added, &it.path));
        let found = stored.iter().filter_map(|field| {
            let target = match encoding {
                Encoding::Named => self.target_of_lost(field, &stored, &read),
                Encoding::Positional => target_at_other_offset(field, &read),
            };
            let text = format!("has moved to `{}`, which does not get its stored value", target?);
            Some(Finding::new(Verdict::Misread, &field.path, &text))
        });
        found.collect()
    }

    /// If the data of a removed field is not read, returns a new field that may be meant to replace it.
    fn target_of_lost(
        &self,
        field: &LocatedPart<'_>,
        stored: &[LocatedPart<'_>],
        read: &[LocatedPart<'_>],
    ) -> Option<&str> {
        let has_data_of =
            |it: &LocatedPart<'_>, other: &LocatedPart<'_>| it.part.data() == other.part.data();
        let is_empty = field.part.is_empty();
        // Many fields are empty by default, so only its namesake shows that an empty field is read, if it has one.
        let is_namesake = |it: &LocatedPart<'_>| it.part.label == field.part.label;
        let needs_namesake = is_empty && read.iter().any(is_namesake);
        if read.iter().any(|it| has_data_of(it, field) && (!needs_namesake || is_namesake(it))) {
            return None;
        }
        // An empty value is lost only if the new field has another default.
        let differs =
            |path: &str| !is_empty || read.iter().any(|it| it.path == path && !it.part.is_empty());
        // Such as the fields of a struct that was renamed with an alias.
        let is_filled = |path: &str| {
            let mut values = read.iter().filter(|it| it.path == path && !it.part.is_empty());
            values.any(|it| stored.iter().any(|other| has_data_of(it, other)))
        };
        let is_alike = |it: &&LocatedPart<'_>| {
            it.part.label == field.part.label
                || it.part.kind == field.part.kind && it.variant == field.variant
        };
        let mut targets = self.added.iter().filter(is_alike).map(|it| it.path.as_str());
        targets.find(|it| differs(it) && !is_filled(it))
    }
}

/// The new field with the name of a removed one, if it is read from other bytes.
fn target_at_other_offset<'a>(
    field: &LocatedPart<'_>,
    read: &'a [LocatedPart<'_>],
) -> Option<&'a str> {
    let mut namesakes = read.iter().filter(|it| it.part.label == field.part.label);
    if namesakes.clone().any(|it| it.offset == field.offset) {
        return None;
    }
    namesakes.next().map(|it| it.path.as_str())
}

/// Lists the newtypes in the elements of tuples, and in the keys and values of maps. An entry without an outline of its type
/// has this list instead.
pub(super) fn unnamed_newtypes(outline: &Part) -> Vec<Part> {
    let containers = parts_in(outline, &["tuple", "map"]);
    containers.iter().filter_map(|it| Some(Part::line(&it.path, newtype_in(it.part)?))).collect()
}

fn newtype_in(part: &Part) -> Option<&str> {
    match part.kind.split_once(IN_NEWTYPE) {
        Some((_, newtype)) => Some(newtype),
        None if matches!(part.class(), "option" | "list") => newtype_in(part.parts.first()?),
        None => None,
    }
}

/// Reports the newtypes that have moved within one tuple or map. The parts of both arguments are from [`unnamed_newtypes`].
pub(super) fn moved_newtypes(locked: &Part, current: &Part) -> Vec<Finding> {
    fn parent(path: &str) -> Option<&str> {
        path.rsplit_once('.').map(|(parent, _)| parent)
    }
    let mut found = Vec::new();
    for Part { label: path, kind: newtype, .. } in &locked.parts {
        let is_new_position = |it: &&Part| {
            it.kind == *newtype
                && parent(&it.label) == parent(path)
                && locked.text_of(&it.label) != newtype
        };
        if current.text_of(path) != newtype
            && let Some(Part { label: to, .. }) = current.parts.iter().find(is_new_position)
        {
            let text = format!("the {newtype} has moved to `{to}`, but its stored value has not");
            found.push(Finding::new(Verdict::Misread, path, &text));
        }
    }
    found
}

fn has(parts: &[LocatedPart<'_>], path: &str) -> bool {
    parts.iter().any(|it| it.path == path)
}

fn fields(whole: &Part) -> Vec<LocatedPart<'_>> {
    parts_in(whole, &["struct"])
}

/// All parts within `whole` whose parent has one of these classes.
fn parts_in<'a>(whole: &'a Part, classes: &[&str]) -> Vec<LocatedPart<'a>> {
    let mut found = Vec::new();
    let root = LocatedPart { path: String::new(), part: whole, offset: 0, variant: None };
    collect(&root, classes, &mut found);
    found
}

/// Returns the offset after `whole`.
fn collect<'a>(
    whole: &LocatedPart<'a>,
    classes: &[&str],
    found: &mut Vec<LocatedPart<'a>>,
) -> usize {
    let class = whole.part.class();
    let mut offset = whole.offset + usize::from(whole.part.value.is_some());
    for part in &whole.part.parts {
        let is_entry = class == "map" && part.label != MAP_KEY;
        let path = joined(&whole.path, if is_entry { MAP_VALUE } else { &part.label });
        let variant = if class == "enum" { Some(path.clone()) } else { whole.variant.clone() };
        let located = LocatedPart { path, part, offset, variant };
        offset = collect(&located, classes, found);
        if classes.contains(&class) {
            found.push(located);
        }
    }
    offset
}
