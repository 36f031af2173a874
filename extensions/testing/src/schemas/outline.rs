//! Describes a type as the fingerprints of messages see it, and completes that description from samples.

use starlings_runtime::internal::simulator::Outline;

use super::part::{ITEM, MAP_KEY, MAP_VALUE, Part, SOME, escaped, joined};

/// The kind of a part that the fingerprints do not cover.
const HIDDEN: &str = "?";

/// The kind of a part that the type does not have, such as the field for an alias.
pub(super) const ABSENT: &str = "nothing";

/// Separates a type from the newtypes around it, in the kind of a part.
pub(super) const IN_NEWTYPE: &str = " in ";

pub(super) fn describe(outline: &Outline) -> Part {
    let (word, parts) = match outline {
        Outline::Absent => return Part::new(ABSENT, Vec::new()),
        Outline::Hidden => return Part::new(HIDDEN, Vec::new()),
        Outline::Known { word, parts } => (word.as_str(), parts),
    };
    if let Some((name, fields)) = word.strip_suffix('}').and_then(|it| it.split_once('{')) {
        let kind =
            if name.is_empty() { "struct".to_owned() } else { format!("struct {}", escaped(name)) };
        return Part::new(kind, labelled(fields.split(',').map(escaped), parts));
    }
    if let Some((name, variants)) = word.strip_suffix('>').and_then(|it| it.split_once('<')) {
        return describe_enum(&escaped(name), variants, parts);
    }
    let with = |kind: &str, labels: &[&str]| {
        Part::new(kind, labelled(labels.iter().map(|it| (*it).to_owned()), parts))
    };
    let is_tuple = word.strip_prefix("tuple").is_some_and(|len| len.parse::<usize>().is_ok());
    match (word, &parts[..]) {
        ("option", _) => with("option", &[SOME]),
        ("seq", _) => with("list", &[ITEM]),
        ("map", _) => with("map", &[MAP_KEY, MAP_VALUE]),
        ("unit", []) => with("()", &[]),
        ("visit_byte_buf", []) => with("bytes", &[]),
        _ if is_tuple => Part::tuple("tuple", parts.iter().map(describe).collect()),
        (_, []) => with(&escaped(word.trim_start_matches("visit_")), &[]),
        (_, [inner]) => {
            let inner = describe(inner);
            Part { kind: format!("{}{IN_NEWTYPE}{}", inner.kind, escaped(word)), ..inner }
        }
        _ => {
            let name = word.strip_suffix(&parts.len().to_string()).unwrap_or(word);
            Part::tuple(format!("tuple {}", escaped(name)), parts.iter().map(describe).collect())
        }
    }
}

/// serde lists aliases among the names of the variants, so an enum with aliases has its variants labelled by index.
fn describe_enum(name: &str, variants: &str, parts: &[Outline]) -> Part {
    let len = parts.iter().rposition(|part| *part != Outline::Absent).map_or(0, |last| last + 1);
    if len == parts.len() {
        return Part::new(
            format!("enum {name}"),
            labelled(variants.split(',').map(escaped), parts),
        );
    }
    let indices = (0..len).map(|index| index.to_string());
    Part::new(format!("enum {name} <{}>", escaped(variants)), labelled(indices, parts))
}

fn labelled(labels: impl Iterator<Item = String>, parts: &[Outline]) -> Vec<Part> {
    labels.zip(parts).map(|(label, part)| describe(part).labelled(&label)).collect()
}

/// Replaces the hidden parts of a type by what `samples` have in their place.
///
/// # Errors
/// The path of a hidden part that no sample has.
pub(super) fn complete(outline: &mut Part, samples: &[&Part], path: &str) -> Result<(), String> {
    if outline.class() == HIDDEN {
        if samples.is_empty() {
            return Err(path.to_owned());
        }
        *outline = Part::type_of(samples).labelled(&outline.label);
        return Ok(());
    }
    let is_struct = outline.class() == "struct";
    for (index, part) in outline.parts.iter_mut().enumerate() {
        let within = samples.iter().flat_map(|sample| parts_at(sample, index, &part.label));
        let within: Vec<_> = within.collect();
        // An alias is listed as a field, but no value has it.
        let is_alias = is_struct && within.is_empty() && !samples.is_empty();
        if !is_alias {
            let path = joined(path, &part.label);
            complete(part, &within, &path)?;
        }
    }
    Ok(())
}

/// The path of an option or collection of a type that is empty in all `samples` that reach it.
pub(super) fn unfilled(outline: &Part, samples: &[&Part], path: &str) -> Option<String> {
    let is_container = matches!(outline.class(), "option" | "list" | "map");
    let is_empty = |sample: &&Part| sample.class() == outline.class() && sample.parts.is_empty();
    if is_container && !samples.is_empty() && samples.iter().all(is_empty) {
        return Some(path.to_owned());
    }
    outline.parts.iter().enumerate().find_map(|(index, part)| {
        let within = samples.iter().flat_map(|sample| parts_at(sample, index, &part.label));
        unfilled(part, &within.collect::<Vec<_>>(), &joined(path, &part.label))
    })
}

/// The parts of a value that belong to the part of its type with this index and label.
fn parts_at<'a>(value: &'a Part, index: usize, label: &str) -> Vec<&'a Part> {
    // The elements of a long array share its line.
    if value.kind.starts_with('[') {
        return vec![value];
    }
    let belongs = |part: &&Part| match value.class() {
        "enum" => value.value == Some(index.to_string()),
        "map" if label == MAP_VALUE => part.label != MAP_KEY,
        _ => part.label == label,
    };
    value.parts.iter().filter(belongs).collect()
}
