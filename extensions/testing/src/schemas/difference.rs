//! Lists the differences between two descriptions of a type. It does not judge them.

use super::part::{Part, joined};

pub(super) struct Difference {
    pub(super) path: String,
    /// Such as `u32 became i32`.
    pub(super) text: String,
    pub(super) extent: Extent,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// The new description shows the content of an option or a collection, which earlier samples left empty.
    ContentShown,
    VariantAdded,
    /// The change matters only if values are sent without their names.
    Positional,
    /// Values of the old type may have another meaning.
    Changed,
}

pub(super) fn differences(old: &Part, new: &Part, path: &str) -> Vec<Difference> {
    let changed =
        |path: &str, text| Difference { path: path.to_owned(), text, extent: Extent::Changed };
    let tolerated =
        |path: &str, text| Difference { extent: Extent::Positional, ..changed(path, text) };
    let mut found = Vec::new();
    if old.kind != new.kind {
        found.push(changed(path, format!("{} became {}", old.kind, new.kind)));
    }
    if let (Some(from), Some(to)) = (&old.value, &new.value)
        && from != to
    {
        found.push(tolerated(path, format!("moved from position {from} to {to}")));
    }
    // A named type has no parts where it recurs.
    let recurs =
        matches!(old.class(), "struct" | "enum") && old.parts.is_empty() != new.parts.is_empty();
    if old.class() != new.class() || recurs {
        return found;
    }
    for part in &old.parts {
        let path = joined(path, &part.label);
        match new.part(&part.label) {
            Some(successor) => found.extend(differences(part, successor, &path)),
            None if is_optional_field(old, part) => {
                found.push(tolerated(&path, "was removed".to_owned()));
            }
            None => found.push(changed(&path, "was removed".to_owned())),
        }
    }
    let extent = match new.class() {
        "option" | "list" | "map" => Extent::ContentShown,
        "enum" => Extent::VariantAdded,
        _ => Extent::Changed,
    };
    for part in new.parts.iter().filter(|part| old.part(&part.label).is_none()) {
        let text =
            if extent == Extent::ContentShown { "is new in the samples" } else { "was added" };
        let extent = if is_optional_field(new, part) { Extent::Positional } else { extent };
        found.push(Difference { path: joined(path, &part.label), text: text.to_owned(), extent });
    }
    let before = shared_labels(old, new);
    let after = shared_labels(new, old);
    if before != after {
        found.push(tolerated(path, format!("the order `{before}` became `{after}`")));
    }
    found
}

/// Whether a part is an `Option` that is found by its name.
fn is_optional_field(whole: &Part, part: &Part) -> bool {
    part.class() == "option" && whole.class() != "enum" && part.label.parse::<usize>().is_err()
}

/// The labels of the parts that both have, in the order of the first.
fn shared_labels(first: &Part, second: &Part) -> String {
    let labels = first.parts.iter().map(|part| part.label.as_str());
    labels.filter(|label| second.part(label).is_some()).collect::<Vec<_>>().join(", ")
}
