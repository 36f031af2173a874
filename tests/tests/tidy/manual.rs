//! Every guarantee in the manual has a test, and the manual's limits match the code.

use std::collections::BTreeMap;
use std::fs;
use std::iter::repeat;

use super::{LIBRARIES, report, root, sources, with_tests};

/// Returns the ids in a page's tables of guarantees.
pub(super) fn guarantees(page: &str) -> impl Iterator<Item = &str> {
    let tables = page.split("| Id | Guarantee |\n").skip(1);
    let rows = tables.flat_map(|table| table.lines().take_while(|line| line.starts_with('|')));
    rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next())
}

#[test]
fn only_tables_of_guarantees_have_ids() {
    let page = "| Id | Guarantee |\n|---|---|\n| `a.b` | A. |\n\n| Option |\n|---|\n| `after` |";
    assert_eq!(guarantees(page).collect::<Vec<_>>(), ["a.b"]);
}

/// Returns the manual's pages by path. Those of optional parts have their own guarantees and limits.
fn manual() -> BTreeMap<String, String> {
    let mut pages = sources(&["docs"]);
    pages.retain(|path, _| path.ends_with(".md"));
    pages
}

/// A promise comment in a source file.
pub(super) struct Promise<'a> {
    pub(super) id: &'a str,
    line: usize,
    /// The lines between the comment and its function.
    pub(super) attributes: String,
}

pub(super) fn promises(text: &str) -> Vec<Promise<'_>> {
    let mut found = Vec::new();
    let mut lines = text.lines().enumerate();
    while let Some((index, line)) = lines.next() {
        let Some(promise) = line.trim_start().strip_prefix("// promise: ") else { continue };
        let id = promise.split_once(':').map_or(promise, |(id, _)| id);
        let head = lines.clone().map(|(_, line)| line).take_while(|line| !line.contains("fn "));
        found.push(Promise { id, line: index + 1, attributes: head.collect() });
    }
    found
}

/// A test names its promise with `// promise: id`. A promise that is too fine for the manual has no
/// row there, and is stated beside one of its tests: `// promise: id: what is promised`.
#[test]
fn every_promise_has_a_test() {
    let pages = manual();
    let mut untested = BTreeMap::new();
    let mut complaints = Vec::new();
    for (path, page) in &pages {
        for id in guarantees(page) {
            if let Some(other) = untested.insert(id, path) {
                complaints.push(format!("{path}: {id} is also listed in {other}"));
            }
        }
    }
    assert!(!untested.is_empty(), "the manual has no table of guarantees");

    let code = sources(&with_tests());
    for (path, text) in &code {
        for Promise { id, line, attributes } in promises(text) {
            untested.remove(id);
            let marks = ["test]", "::test(", "test_on_each_net!"];
            if !marks.iter().any(|mark| attributes.contains(mark)) {
                complaints.push(format!("{path}:{line}: {id} stands above no test"));
            }
        }
    }
    for (id, path) in untested {
        complaints.push(format!("{path}: {id} has no test"));
    }
    report(&complaints);
}

/// Goal: the manual's tables of limits agree with the constants in the code.
#[test]
fn limits_are_those_of_the_code() {
    let pages = manual();
    let code = sources(LIBRARIES);
    let mut complaints = Vec::new();
    for (page, line) in pages.iter().flat_map(|(path, text)| repeat(path).zip(limits(text))) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, _, limit, _, constant, _] = cells[..] else { continue };
        let Some((file, name)) = constant.trim_matches('`').split_once("::") else { continue };
        let (file, start) = (format!("/{file}.rs"), format!("const {name}: "));
        let files = code.iter().filter(|(path, _)| path.ends_with(&file));
        let values = files.filter_map(|(_, text)| {
            let (_, rest) = text.split_once(&start)?;
            rest.split_once(" = ")?.1.split(';').next()
        });
        let values: Vec<u64> = values.map(|value| amount_in_code(value).unwrap()).collect();
        if !values.contains(&amount_in_words(limit).unwrap()) {
            complaints.push(format!("{page}: {constant} is {values:?}, not {limit}"));
        }
    }
    report(&complaints);
}

/// Returns the rows of a page's tables of limits.
fn limits(page: &str) -> impl Iterator<Item = &str> {
    let tables = page.split("| Constant |\n").skip(1);
    tables.flat_map(|table| table.lines().take_while(|line| line.starts_with('|')))
}

/// Parses a limit in the manual, such as `64 MiB`, as a count, bytes or milliseconds.
fn amount_in_words(text: &str) -> Option<u64> {
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let unit = match unit.split(' ').next()? {
        "KiB" => 1 << 10,
        "MiB" | "Mi" => 1 << 20,
        "s" => 1000,
        "day" => 24 * 60 * 60 * 1000,
        "years" => 365 * 24 * 60 * 60 * 1000,
        _ => 1,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * unit)
}

/// Parses a constant in the code, such as `64 << 20` or `Duration::from_secs(24 * 60 * 60)`, in the same units.
fn amount_in_code(text: &str) -> Option<u64> {
    let unit = if text.starts_with("Duration::from_secs(") { 1000 } else { 1 };
    let number = text.rsplit('(').next()?.trim_end_matches(')').replace('_', "");
    let (number, shift) = number.split_once(" << ").unwrap_or((&number, "0"));
    let factors = number.split(" * ").map(|factor| factor.parse::<u64>().ok());
    Some((factors.product::<Option<u64>>()? * unit) << shift.parse::<u32>().ok()?)
}

#[test]
fn each_feature_is_in_the_table_of_features() {
    let page = fs::read_to_string(root().join("docs/features.md")).unwrap();
    let first_cells = page.lines().filter_map(|line| line.strip_prefix("| ")?.split(" |").next());
    let listed: Vec<&str> = first_cells.flat_map(|cell| cell.split(", ")).collect();

    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let features = manifest.split("[features]").nth(1).unwrap().split("\n[").next().unwrap();

    let mut complaints = Vec::new();
    for (name, _) in features.lines().filter_map(|line| line.split_once(" = ")) {
        if name != "default" && !listed.contains(&format!("`{name}`").as_str()) {
            complaints.push(format!("docs/features.md: the feature {name} is missing"));
        }
    }
    report(&complaints);
}

#[test]
fn each_package_has_the_licences() {
    for (folder, _) in super::LAYERS {
        for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
            assert!(root().join(folder).join(licence).exists(), "{folder}: {licence}");
        }
    }
}
