//! The Markdown pages render properly: their links resolve, their tables are whole, and their samples are compiled.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::{report, root, sources};

/// The files that list the pages whose Rust samples are compiled.
const SAMPLE_LISTS: &[&str] = &[
    "src/manual.rs",
    "observer/src/manual.rs",
    "extensions/jobs/src/manual.rs",
    "extensions/postgres/src/manual.rs",
    "extensions/pubsub/src/manual.rs",
    "extensions/runner/src/manual.rs",
    "extensions/testing/src/manual.rs",
    "tests/processes/build.rs",
];

#[test]
fn links_lead_to_files_and_headings() {
    let mut complaints = Vec::new();
    for (path, text) in pages() {
        for (number, line) in prose(&text) {
            for link in links(line) {
                if let Err(problem) = resolve(&root().join(&path), link) {
                    complaints.push(format!("{path}:{number}: {link}: {problem}"));
                }
            }
        }
    }
    report(&complaints);
}

/// Goal: no renderer drops the end of a row. A `|` separates cells even inside code, unless it is escaped.
#[test]
fn table_rows_have_as_many_cells_as_their_header() {
    let mut complaints = Vec::new();
    for (path, text) in pages() {
        let mut header = None;
        for (number, line) in prose(&text) {
            if !line.trim_start().starts_with('|') {
                header = None;
                continue;
            }
            let cells = line.replace("\\|", "").matches('|').count() - 1;
            let expected = *header.get_or_insert(cells);
            if cells != expected {
                complaints.push(format!("{path}:{number}: {cells} cells instead of {expected}"));
            }
        }
    }
    report(&complaints);
}

#[test]
fn every_page_of_the_manual_is_in_the_book() {
    let summary = fs::read_to_string(root().join("docs/SUMMARY.md")).unwrap();
    let listed: BTreeSet<&str> = summary.lines().flat_map(links).chain(["SUMMARY.md"]).collect();
    let mut complaints = Vec::new();
    for path in pages().keys() {
        if path.strip_prefix("docs/").is_some_and(|page| !listed.contains(page)) {
            complaints.push(format!("{path}: add it to docs/SUMMARY.md"));
        }
    }
    report(&complaints);
}

#[test]
fn every_rust_sample_is_compiled() {
    let read = |list: &&str| fs::read_to_string(root().join(list)).unwrap();
    let lists: String = SAMPLE_LISTS.iter().map(read).collect();
    let mut complaints = Vec::new();
    for (path, text) in pages() {
        let samples: Vec<_> =
            text.lines().filter(|line| line.trim_start().starts_with("```rust")).collect();

        if !samples.is_empty() && !lists.contains(&format!("../{path}\"")) {
            complaints.push(format!("{path} has Rust samples: add it to src/manual.rs"));
        }
        if samples.iter().any(|fence| fence.contains("ignore")) {
            complaints.push(format!("{path} has an ignored sample: use `no_run` instead"));
        }
    }
    report(&complaints);
}

#[test]
fn anchors_are_made_as_renderers_make_them() {
    let page =
        "# Remote functions (RPC)\n```sh\n# comment\n```\n## D1. `hand_on`, re-sent\n## A\n## A";
    let expected = ["remote-functions-rpc", "d1-hand_on-re-sent", "a", "a-1"];
    assert_eq!(anchors(page), expected.map(str::to_owned).into());
}

/// All Markdown files of the repository, by path.
fn pages() -> BTreeMap<String, String> {
    sources(&["."]).into_iter().filter(|(path, _)| path.ends_with(".md")).collect()
}

/// The numbered lines outside of code blocks.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The targets of a line's links within the repository.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let outside_of_code = line.split('`').step_by(2);
    let starts = outside_of_code.flat_map(|text| text.split("](").skip(1));
    let targets = starts.filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.is_empty() && !target.contains("://"))
}

fn resolve(page: &Path, link: &str) -> Result<(), &'static str> {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.parent().unwrap().join(file) };
    if !target.exists() {
        return Err("no such file");
    }
    if !anchor.is_empty() && !anchors(&fs::read_to_string(target).unwrap()).contains(anchor) {
        return Err("no such heading");
    }
    Ok(())
}

/// The anchors that GitHub and mdBook give to the headings of a page.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose(text).filter(|(_, line)| line.starts_with('#')) {
        let mut name = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|letter| letter.is_alphanumeric() || matches!(letter, '-' | '_'));
        let mut anchor = name.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
    }
    anchors
}
