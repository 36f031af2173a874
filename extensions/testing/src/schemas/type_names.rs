//! Finds the named types that have changed places within a stored type.
//!
//! No encoding has the names of types, so two types of one shape can read each other's data, and no sample shows it.

use super::Verdict;
use super::describer::Encoding;
use super::outline::{ABSENT, IN_NEWTYPE};
use super::part::{Part, joined};
use super::reading::Finding;

/// The parts of the two builds' outlines that read the same stored data.
struct Position<'a> {
    path: String,
    locked: &'a Part,
    current: &'a Part,
}

/// Reports each type that has left one position, and has appeared at another one.
pub(super) fn moved(locked: &Part, current: &Part, encoding: Encoding) -> Vec<Finding> {
    let mut positions = Vec::new();
    collect(Position { path: String::new(), locked, current }, encoding, &mut positions);
    let mut found = Vec::new();
    for from in &positions {
        for name in only_in(from.locked, from.current) {
            let is_target = |to: &&Position<'_>| {
                only_in(to.current, to.locked).contains(&name)
                    && to.current.class() == from.locked.class()
                    && !from.contains(to)
                    && !to.contains(from)
            };
            if let Some(Position { path, .. }) = positions.iter().find(is_target) {
                let text =
                    format!("the {name} has moved to `{path}`, but its stored value has not");
                found.push(Finding::new(Verdict::Misread, &from.path, &text));
            }
        }
    }
    found
}

impl Position<'_> {
    fn contains(&self, other: &Self) -> bool {
        let rest = other.path.strip_prefix(&self.path);
        self.path.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }
}

fn collect<'a>(whole: Position<'a>, encoding: Encoding, found: &mut Vec<Position<'a>>) {
    for (locked, current) in pairs(whole.locked, whole.current, encoding) {
        let is_same_place = std::ptr::eq(locked, whole.locked);
        let path =
            if is_same_place { whole.path.clone() } else { joined(&whole.path, &locked.label) };
        collect(Position { path, locked, current }, encoding, found);
    }
    found.push(whole);
}

/// Pairs each part of `locked` with the part of `current` that reads its data.
fn pairs<'a>(locked: &'a Part, current: &'a Part, encoding: Encoding) -> Vec<(&'a Part, &'a Part)> {
    let by_label = || {
        let pairs = locked.parts.iter().filter_map(|it| Some((it, current.part(&it.label)?)));
        pairs.collect()
    };
    let is_named = encoding == Encoding::Named;
    match (locked.class(), current.class()) {
        ("option", "option") | ("list", "list") | ("map", "map") | ("enum", "enum") => by_label(),
        (_, "option") => current.parts.iter().map(|content| (locked, content)).collect(),
        ("map", "list") => current.parts.iter().flat_map(|it| by_position(locked, it)).collect(),
        ("list", "map") => locked.parts.iter().flat_map(|it| by_position(it, current)).collect(),
        ("struct", "struct") if is_named && !has_aliases(locked) && !has_aliases(current) => {
            by_label()
        }
        ("struct", "struct") if is_named && !labels(locked).eq(labels(current)) => Vec::new(),
        ("struct" | "tuple", "struct" | "tuple") => by_position(locked, current),
        _ => Vec::new(),
    }
}

/// With another number of parts, the samples show the harm.
fn by_position<'a>(locked: &'a Part, current: &'a Part) -> Vec<(&'a Part, &'a Part)> {
    let present = |whole: &'a Part| whole.parts.iter().filter(|it| it.kind != ABSENT);
    if present(locked).count() != present(current).count() {
        return Vec::new();
    }
    present(locked).zip(present(current)).collect()
}

/// serde lists aliases among the names of the fields, so the labels of such a struct do not match its parts.
fn has_aliases(outline: &Part) -> bool {
    outline.parts.iter().any(|it| it.kind == ABSENT)
}

fn labels(outline: &Part) -> impl Iterator<Item = &str> {
    outline.parts.iter().map(|it| it.label.as_str())
}

fn only_in<'a>(part: &'a Part, other: &Part) -> Vec<&'a str> {
    names(part).filter(|name| names(other).all(|it| it != *name)).collect()
}

/// The name of a struct, tuple struct or enum, and those of the newtypes around any type.
fn names(part: &Part) -> impl Iterator<Item = &str> {
    let mut layers = part.kind.split(IN_NEWTYPE);
    let own = layers.next().filter(|_| matches!(part.class(), "struct" | "tuple" | "enum"));
    own.and_then(|kind| kind.split(' ').nth(1)).into_iter().chain(layers)
}
