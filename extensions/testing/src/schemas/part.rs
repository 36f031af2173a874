//! The tree in which entries, types and values are described. Each node is one line of the lock file.

use data_encoding::HEXLOWER_PERMISSIVE;

/// A tuple with at least this many elements of one primitive type is written on a single line.
const ARRAY_LEN_MIN: usize = 8;

/// The labels of the parts of options, lists and maps.
pub(super) const SOME: &str = "some";
pub(super) const ITEM: &str = "item";
pub(super) const MAP_KEY: &str = "(key)";
pub(super) const MAP_VALUE: &str = "(value)";

/// A line `label: kind` or `label: kind = value`, with the lines that are indented below it.
///
/// In a value, an enum has the index of its variant as its `value`, and one part that is labelled with the variant's name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) label: String,
    /// Such as `u32`, `list` or `struct Order`.
    pub(super) kind: String,
    pub(super) value: Option<String>,
    pub(super) parts: Vec<Self>,
}

impl Part {
    pub(super) fn new(kind: impl Into<String>, parts: Vec<Self>) -> Self {
        Self { kind: kind.into(), parts, ..Self::default() }
    }

    pub(super) fn line(label: &str, kind: impl Into<String>) -> Self {
        Self::new(kind, Vec::new()).labelled(label)
    }

    /// Labels the elements with their positions.
    pub(super) fn tuple(kind: impl Into<String>, elements: Vec<Self>) -> Self {
        if let Some(first) = elements.first().filter(|_| are_array(&elements)) {
            let values: Option<Vec<_>> = elements.iter().map(|it| it.value.as_deref()).collect();
            let kind = format!("[{}; {}]", first.kind, elements.len());
            return Self { kind, value: values.map(|values| values.join(" ")), ..Self::default() };
        }
        let labelled =
            elements.into_iter().enumerate().map(|(at, it)| it.labelled(&at.to_string()));
        Self::new(kind, labelled.collect())
    }

    pub(super) fn labelled(self, label: &str) -> Self {
        Self { label: label.to_owned(), ..self }
    }

    pub(super) fn with_value(self, value: impl Into<String>) -> Self {
        Self { value: Some(value.into()), ..self }
    }

    /// The first word of the kind, such as `struct`.
    pub(super) fn class(&self) -> &str {
        self.kind.split(' ').next().unwrap_or_default()
    }

    /// Whether this raw tuple takes a single line when it is condensed.
    pub(super) fn is_array(&self) -> bool {
        are_array(&self.parts)
    }

    /// Whether this value has only zeros, `false`, `None`, and empty texts and collections.
    pub(super) fn is_empty(&self) -> bool {
        let is_zero = |word| matches!(word, "None" | "false" | "0" | "\"\"" | "\"\\0\"");
        match self.class() {
            "option" | "list" | "map" => self.parts.is_empty(),
            "bytes" => self.value.is_none(),
            "enum" => false,
            _ => {
                self.value.iter().flat_map(|it| it.split(' ')).all(is_zero)
                    && self.parts.iter().all(Self::is_empty)
            }
        }
    }

    /// The name of the type, if this is an enum.
    pub(super) fn enum_name(&self) -> Option<&str> {
        self.kind.strip_prefix("enum ")?.split(' ').next()
    }

    pub(super) fn part(&self, label: &str) -> Option<&Self> {
        self.parts.iter().find(|part| part.label == label)
    }

    /// The kind of the part with this label, or an empty text.
    pub(super) fn text_of(&self, label: &str) -> &str {
        self.part(label).map_or("", |part| &part.kind)
    }

    /// This part and all parts within it.
    pub(super) fn all(&self) -> Vec<&Self> {
        std::iter::once(self).chain(self.parts.iter().flat_map(Self::all)).collect()
    }

    /// The data of a value, without its structure: its primitives and the names of its variants.
    pub(super) fn data(&self) -> Vec<&str> {
        let all = self.all().into_iter();
        let data = all.filter_map(|part| match part.enum_name() {
            Some(_) => part.parts.first().map(|variant| &variant.label),
            None => part.value.as_ref(),
        });
        data.map(String::as_str).collect()
    }

    /// The type that some values show together: they are merged, and lose their data. A variant keeps its index.
    pub(super) fn type_of(values: &[&Self]) -> Self {
        let Some(first) = values.first() else { return Self::default() };
        let mut members: Vec<Member<'_>> = Vec::new();
        for value in values.iter().filter(|value| value.kind == first.kind) {
            let index =
                value.enum_name().and(value.value.as_deref()).and_then(|it| it.parse().ok());
            for part in &value.parts {
                let is_entry = value.kind == "map" && part.label != MAP_KEY;
                let label = if is_entry { MAP_VALUE } else { &part.label };
                match members.iter_mut().find(|member| member.label == label) {
                    Some(member) => member.values.push(part),
                    None => members.push(Member { label, index, values: vec![part] }),
                }
            }
        }
        members.sort_by_key(|member| member.index);
        let parts = members.iter().map(|Member { label, index, values }| Self {
            value: index.map(|index| index.to_string()),
            ..Self::type_of(values).labelled(label)
        });
        Self::new(&first.kind, parts.collect()).labelled(&first.label)
    }
}

/// A field, element or variant, with its values.
struct Member<'a> {
    label: &'a str,
    /// Set for a variant.
    index: Option<u32>,
    values: Vec<&'a Part>,
}

fn are_array(elements: &[Part]) -> bool {
    let kind = elements.first().map(|first| &first.kind);
    elements.len() >= ARRAY_LEN_MIN
        && elements.iter().all(|it| it.parts.is_empty() && Some(&it.kind) == kind)
}

/// Appends a label to a path such as `order.lines.item`.
pub(super) fn joined(path: &str, label: &str) -> String {
    match (path, label) {
        ("", _) => label.to_owned(),
        (_, SOME) => path.to_owned(),
        _ => format!("{path}.{label}"),
    }
}

/// Makes any name fit into a label or a kind.
pub(super) fn escaped(name: &str) -> String {
    let text = name.escape_debug().to_string().replace(':', "\\x3a").replace('=', "\\x3d");
    let is_plain = !text.is_empty() && text.trim() == text;
    if is_plain { text } else { format!("\"{text}\"") }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    format!("0x{}", HEXLOWER_PERMISSIVE.encode(bytes))
}

pub(super) fn from_hex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.strip_prefix("0x")?.as_bytes()).ok()
}
