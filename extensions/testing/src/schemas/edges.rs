//! Edits the samples of a stored type, one part at a time, to learn what else the type accepts.
//!
//! Made-up values are never empty, and their lists have one item. An edited value that can be stored becomes a further
//! sample, which later builds must read. What the type has accepted becomes its [`rules`], which stand in
//! for this build when it is the old one.

use starlings_runtime::internal::ordered::OrdSet;

use super::describer::{Encoding, FLATTENED};
use super::part::{MAP_KEY, MAP_VALUE, Part, escaped};
use super::replay::{Opaque, Refusal};
use super::rules::{self, Rule};
use super::samples::{Encoded, StoredType, Unstored, Writer};

/// A text that few validated types accept, and that no field or variant is named.
const UNUSUAL_TEXT: &str = " A,ä";

/// The search for the further samples and the rules of one type.
pub(super) struct Edges<'a> {
    values: &'a StoredType,
    writer: &'a Writer,
    /// The paths of the sites that earlier samples have had.
    visited: OrdSet<Vec<String>>,
    pub(super) samples: Vec<Encoded>,
    pub(super) rules: Part,
}

/// A sample that is edited.
struct Original {
    raw: Part,
    /// The representation that `raw` has.
    encoding: Encoding,
    /// The encoding in which a table stores it.
    stored_as: Encoding,
}

/// Where an edit can be made: the position of one part of a raw value.
#[derive(Clone, Default)]
struct EditSite {
    indices: Vec<usize>,
    /// The labels that lead to it in the rules.
    path: Vec<String>,
    /// The number of options and collections around it.
    depth: usize,
    is_field: bool,
    /// Whether it is in a part that only samples show. Different variants may have the same path there.
    is_within_opaque: bool,
}

impl<'a> Edges<'a> {
    pub(super) fn new(values: &'a StoredType, writer: &'a Writer) -> Self {
        let (visited, samples, rules) = Default::default();
        Self { values, writer, visited, samples, rules }
    }

    /// # Errors
    /// The sample cannot be read, or an edited value can be saved but cannot be cached.
    pub(super) fn explore(&mut self, sample: &Encoded) -> Result<(), String> {
        let stored_as = sample.encoding();
        let encoding = if self.writer.has_named_values() { Encoding::Named } else { stored_as };
        let original =
            Original { raw: self.values.read_raw(sample, encoding)?, encoding, stored_as };
        let opaque = Opaque::default();
        let mut sites = Vec::new();
        let _ = self.values.replay(&original.raw, encoding, &opaque);
        self.list(&original.raw, EditSite::default(), &opaque.borrow(), &mut sites);
        for site in &sites {
            self.try_names(&original, site);
        }
        self.try_edits(&original, Rule::Unusual, &sites, unusual)?;
        self.try_edits(&original, Rule::Repeated, &sites, repeated)?;
        self.try_edits(&original, Rule::Empty, &sites, zero)?;
        // An empty container hides those within it, so each depth has its own sample.
        sites.sort_by_key(|site| site.depth);
        for level in sites.chunk_by(|first, second| first.depth == second.depth) {
            self.try_edits(&original, Rule::Empty, level, emptied)?;
        }
        Ok(())
    }

    /// Lists the sites that no earlier sample has had, and adds them to the rules.
    fn list(
        &mut self,
        part: &Part,
        mut site: EditSite,
        opaque: &[&Part],
        sites: &mut Vec<EditSite>,
    ) {
        let rules = rules::entry(&mut self.rules, &site.path, part);
        if !site.is_within_opaque && opaque.iter().any(|it| std::ptr::eq(*it, part)) {
            site.is_within_opaque = true;
            Rule::Opaque.add_to(rules);
        }
        let is_new = self.visited.insert(site.path.clone());
        if is_new || site.is_within_opaque && sites.iter().all(|it| it.path != site.path) {
            sites.push(site.clone());
        }
        for (index, inner) in part.parts.iter().enumerate() {
            let mut within = site.clone();
            within.indices.push(index);
            within.path.push(match part.class() {
                "map" if index % 2 == 0 => MAP_KEY.to_owned(),
                "map" => MAP_VALUE.to_owned(),
                "tuple" if !part.is_array() => index.to_string(),
                _ => escaped(&inner.label),
            });
            within.depth += usize::from(matches!(part.class(), "option" | "list" | "map"));
            within.is_field = matches!(part.class(), "struct" | FLATTENED);
            self.list(inner, within, opaque, sites);
        }
    }

    /// Tries the value without this field, with an unknown field, and with an unknown variant.
    fn try_names(&mut self, original: &Original, site: &EditSite) {
        let Some(part) = part_at(&original.raw, &site.indices) else { return };
        let values = self.values;
        let read = |indices: &[usize], edit: &dyn Fn(&mut Part)| {
            let mut value = original.raw.clone();
            part_at_mut(&mut value, indices).map(edit);
            values.replay(&value, original.encoding, &Opaque::default())
        };
        let rules = rules::entry(&mut self.rules, &site.path, part);
        if let Some((index, outer)) = site.indices.split_last().filter(|_| site.is_field)
            && let Ok(value) = read(outer, &|whole| drop(whole.parts.remove(*index)))
        {
            let default = part_at(&value, outer).and_then(|whole| whole.part(&part.label));
            Rule::Missing.add_to(rules);
            if default.is_none_or(|it| it.clone().condensed().is_empty()) {
                Rule::EmptyDefault.add_to(rules);
            }
        }
        let unknown = || Part::line(UNUSUAL_TEXT, "()");
        let refusal = match part.class() {
            "struct" | FLATTENED => {
                if read(&site.indices, &|it| it.parts.push(unknown())).is_ok() {
                    Rule::UnknownFields.add_to(rules);
                }
                None
            }
            "enum" => read(&site.indices, &|it| it.parts = vec![unknown()]).err(),
            "string" => read(&site.indices, &|it| it.value = Some(UNUSUAL_TEXT.to_owned())).err(),
            _ => None,
        };
        let Refusal { variants } = refusal.unwrap_or_default();
        rules::add_variants(rules, variants);
    }

    /// Tries an edit at each site. The accepted edits share one sample, unless they change its encoding.
    fn try_edits(
        &mut self,
        original: &Original,
        rule: Rule,
        sites: &[EditSite],
        edit: fn(&Part) -> Option<Part>,
    ) -> Result<(), String> {
        let mut combined = original.raw.clone();
        let mut shared = Vec::new();
        for site in sites {
            let Some(part) = part_at(&original.raw, &site.indices) else { continue };
            let Some(edited) = edit(part) else { continue };
            let alone = replaced(&original.raw, site, edited);
            let Some((encoded, read)) = self.store(&alone, original.encoding)? else { continue };
            // A set accepts a repeated item, but does not keep it.
            if rule == Rule::Repeated && read.all().len() <= original.raw.all().len() {
                continue;
            }
            rule.add_to(rules::entry(&mut self.rules, &site.path, part));
            if encoded.first().is_some_and(|it| it.encoding() != original.stored_as) {
                self.samples.extend(encoded);
            } else if let Some(edited) = part_at(&combined, &site.indices).and_then(edit) {
                let next = replaced(&combined, site, edited);
                if let Some((encoded, _)) = self.store(&next, original.encoding)? {
                    combined = next;
                    shared = encoded;
                }
            }
        }
        self.samples.append(&mut shared);
        Ok(())
    }

    /// The encodings of a value, and the value as its type has read it; `None` if no node can store it.
    fn store(
        &self,
        value: &Part,
        encoding: Encoding,
    ) -> Result<Option<(Vec<Encoded>, Part)>, String> {
        let Ok(read) = self.values.replay(value, encoding, &Opaque::default()) else {
            return Ok(None);
        };
        match self.values.store(value, encoding, self.writer) {
            Ok(encoded) => Ok(Some((encoded, read))),
            Err(Unstored::Anywhere(_)) => Ok(None),
            Err(error @ Unstored::InCaches(_)) => Err(error.to_string()),
        }
    }
}

/// The numbers fit every integer type, since the ranges of those types are compared without samples.
fn unusual(part: &Part) -> Option<Part> {
    let value = match part.kind.as_str() {
        "bool" => "true",
        "string" => UNUSUAL_TEXT,
        "char" => "ä",
        "u8" | "u16" | "u32" | "u64" | "u128" => "127",
        "i8" | "i16" | "i32" | "i64" | "i128" | "f32" | "f64" => "-127",
        _ => return None,
    };
    Some(part.clone().with_value(value))
}

fn zero(part: &Part) -> Option<Part> {
    let value = match part.kind.as_str() {
        "bool" => "false",
        "string" | "bytes" => "",
        "char" => "\0",
        _ => unusual(part).map(|_| "0")?,
    };
    Some(part.clone().with_value(value))
}

fn emptied(part: &Part) -> Option<Part> {
    matches!(part.class(), "option" | "list" | "map").then(|| Part::line(&part.label, &part.kind))
}

fn repeated(part: &Part) -> Option<Part> {
    let first = part.parts.first().filter(|_| part.kind == "list")?;
    let mut list = part.clone();
    list.parts.push(first.clone());
    Some(list)
}

fn replaced(value: &Part, site: &EditSite, edited: Part) -> Part {
    let mut value = value.clone();
    if let Some(part) = part_at_mut(&mut value, &site.indices) {
        *part = edited;
    }
    value
}

fn part_at<'a>(value: &'a Part, indices: &[usize]) -> Option<&'a Part> {
    indices.iter().try_fold(value, |part, index| part.parts.get(*index))
}

fn part_at_mut<'a>(value: &'a mut Part, indices: &[usize]) -> Option<&'a mut Part> {
    indices.iter().try_fold(value, |part, index| part.parts.get_mut(*index))
}
