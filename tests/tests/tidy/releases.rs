//! The manual describes only the present.

use std::collections::BTreeMap;

use super::{report, sources};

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

/// The README and the manual without the pages for contributors and those about releases, by path.
fn user_pages() -> BTreeMap<String, String> {
    let mut pages = sources(&["."]);
    pages.retain(|path, _| {
        let is_exempt =
            path.starts_with("docs/contributing/") || path.starts_with("docs/releases/");
        let is_guide = path.starts_with("docs/") && !is_exempt;
        is_guide || path == "README.md"
    });
    pages
}
