//! The text of the lock file: a header, and then the entries as indented lines.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::text;

use super::part::Part;
use super::{SchemaError, messages, stored};

/// The first line. A change of the format needs a new number.
const HEADER: &str =
    "# Starlings schema lock, format 3. Do not edit: run the test with STARLINGS_SCHEMAS=accept.";

/// The first lines of the earlier formats, whose messages have no definitions.
const EARLIER_HEADERS: [&str; 2] = [
    "# Starlings schema lock, format 1. Do not edit: run the test with STARLINGS_SCHEMAS=accept.",
    "# Starlings schema lock, format 2. Do not edit: run the test with STARLINGS_SCHEMAS=accept.",
];

/// The indentation of one level.
const INDENT: &str = "  ";

/// Most levels of indentation that are read, since parts are compared recursively.
const DEPTH_MAX: usize = 512;

const CONFLICT_MARKERS: [&str; 4] = ["<<<<<<<", "|||||||", "=======", ">>>>>>>"];

/// A line that cannot be read.
struct Fault {
    line: usize,
    reason: String,
}

/// An entry, with the number of its first line.
struct Numbered {
    line: usize,
    entry: Part,
}

fn read_text(path: &Path) -> io::Result<String> {
    let decoded = text::decode(&fs::read(path)?).into_owned();
    String::from_utf8(decoded)
        .map_err(|_| io::Error::new(ErrorKind::InvalidData, "the file must be in UTF-8 or UTF-16"))
}

/// Reads the entries of the file, or returns `None` if it does not exist.
pub(super) fn read(path: &Path) -> Result<Option<Vec<Part>>, SchemaError> {
    let path = path.to_owned();
    let text = match read_text(&path) {
        // Git and editors change line ends.
        Ok(text) => text.replace("\r\n", "\n").replace('\r', "\n"),
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(SchemaError::Io { path, source }),
    };
    let is_marker = |line: &str| CONFLICT_MARKERS.iter().any(|marker| line.starts_with(marker));
    if let Some(index) = text.lines().position(is_marker) {
        return Err(SchemaError::MergeConflict { path, line: index + 1 });
    }

    match parse(&text).and_then(validate) {
        Ok(entries) => Ok(Some(entries)),
        Err(Fault { line, reason }) => Err(SchemaError::Malformed { path, line, reason }),
    }
}

/// Replaces the file in one step, so that a failure leaves the old one.
pub(super) fn write(path: &Path, entries: &[Part]) -> Result<(), SchemaError> {
    let mut text = format!("{HEADER}\n");
    for entry in entries {
        text.push('\n');
        append(entry, 0, &mut text);
    }
    let draft = path.with_added_extension("new");
    fs::write(&draft, text).and_then(|()| fs::rename(&draft, path)).map_err(|source| {
        let _ = fs::remove_file(&draft);
        SchemaError::Io { path: path.to_owned(), source }
    })
}

fn append(part: &Part, depth: usize, text: &mut String) {
    let _ = write!(text, "{}{}: {}", INDENT.repeat(depth), part.label, part.kind);
    if let Some(value) = &part.value {
        let _ = write!(text, " = {value}");
    }
    text.push('\n');
    for part in &part.parts {
        append(part, depth + 1, text);
    }
}

fn parse(text: &str) -> Result<Vec<Numbered>, Fault> {
    let is_known = |header: &str| header == HEADER || EARLIER_HEADERS.contains(&header);
    if !text.lines().next().is_some_and(is_known) {
        let reason = "it must begin with the header `# Starlings schema lock, format 2`".to_owned();
        return Err(Fault { line: 1, reason });
    }
    let mut entries: Vec<Numbered> = Vec::new();
    for (line, content) in (1..).zip(text.lines()).skip(1).filter(|(_, it)| !it.is_empty()) {
        let fault = |reason: &str| Fault { line, reason: reason.to_owned() };
        let unindented = content.trim_start_matches(INDENT);
        let depth = (content.len() - unindented.len()) / INDENT.len();
        let part = parse_line(unindented).ok_or_else(|| {
            fault("a line must have the form `label: text`, indented by pairs of spaces")
        })?;
        if depth == 0 {
            entries.push(Numbered { line, entry: part });
            continue;
        }
        let entry = entries.last_mut().filter(|_| depth <= DEPTH_MAX).map(|last| &mut last.entry);
        let parent = (1..depth).fold(entry, |parent, _| parent?.parts.last_mut());
        parent.ok_or_else(|| fault("the line is indented too far"))?.parts.push(part);
    }
    if !text.ends_with('\n') {
        let reason = "the file ends in the middle of a line".to_owned();
        return Err(Fault { line: text.lines().count(), reason });
    }
    Ok(entries)
}

fn parse_line(line: &str) -> Option<Part> {
    let (label, text) = line.split_once(": ").filter(|_| line.trim_start() == line)?;
    Some(match text.split_once(" = ") {
        Some((kind, value)) => Part::line(label, kind).with_value(value),
        None => Part::line(label, text),
    })
}

fn validate(entries: Vec<Numbered>) -> Result<Vec<Part>, Fault> {
    let mut labels = OrdSet::new();
    for Numbered { line, entry } in &entries {
        let problem = match entry.label.split(' ').next() {
            _ if !labels.insert(&entry.label) => Some("occurs twice"),
            Some("method" | "spawn" | "function") => messages::problem(entry),
            Some("table" | "stored") => stored::problem(entry),
            Some("job" | "interface") => None,
            Some(_) | None => Some("is not a known kind of entry"),
        };
        if let Some(problem) = problem {
            return Err(Fault { line: *line, reason: format!("`{}` {problem}", entry.label) });
        }
    }
    drop(labels);

    Ok(entries.into_iter().map(|numbered| numbered.entry).collect())
}
