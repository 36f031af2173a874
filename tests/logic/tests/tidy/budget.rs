//! The manual stays short enough to read in an afternoon, and describes only the present.

use std::collections::BTreeMap;

use super::{report, sources};

/// The most words that the pages for users may have together, counted as by `wc -w`.
const MANUAL_WORDS_MAX: usize = 37_500;

/// The most words that the pages for contributors may have together.
const CONTRIBUTOR_WORDS_MAX: usize = 27_500;

#[test]
fn the_manual_keeps_to_its_word_budget() {
    let total: usize = user_pages().values().map(|text| text.split_whitespace().count()).sum();

    assert!(total <= MANUAL_WORDS_MAX, "{total} words; at most {MANUAL_WORDS_MAX}");
}

#[test]
fn the_pages_for_contributors_keep_to_their_word_budget() {
    let papers = ["ARCHITECTURE.md", "CONTRIBUTING.md", "STYLE.md"];
    let mut total = 0;
    for (path, text) in sources(&["."]) {
        if path.starts_with("docs/contributing/") || papers.contains(&path.as_str()) {
            total += text.split_whitespace().count();
        }
    }

    assert!(total <= CONTRIBUTOR_WORDS_MAX, "{total} words; at most {CONTRIBUTOR_WORDS_MAX}");
}

#[test]
fn guides_name_no_release() {
    let mut complaints = Vec::new();
    for (path, text) in user_pages() {
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(release) = release_in(line) {
                complaints.push(format!("{path}:{number}: {release} belongs in the changelog"));
            }
        }
    }
    report(&complaints);
}

#[test]
fn releases_are_told_from_addresses_and_quantities() {
    assert_eq!(release_in("older than 0.1.2."), Some("0.1.2"));
    assert_eq!(release_in("since v0.12.0, a node"), Some("0.12.0"));
    assert_eq!(release_in("0.0.0.0:4040, 10.0.0.1, 0..8, 0.5 s and Rust 1.93.0"), None);
}

/// The first number in a line that has the form of a release of Starlings, `0.MINOR.PATCH`.
fn release_in(line: &str) -> Option<&str> {
    let numbers = line.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
    let mut numbers = numbers.map(|it| it.trim_matches('.')).filter(|it| !it.contains(".."));
    numbers.find(|number| number.starts_with("0.") && number.split('.').count() == 3)
}

/// The README and the manual without the pages for contributors, by path.
fn user_pages() -> BTreeMap<String, String> {
    let mut pages = sources(&["."]);
    pages.retain(|path, _| {
        let is_guide = path.starts_with("docs/") && !path.starts_with("docs/contributing/");
        is_guide || path == "README.md"
    });
    pages
}
