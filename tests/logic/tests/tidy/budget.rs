//! The manual stays short enough to read in an afternoon, and describes only the present.

use std::collections::BTreeMap;

use super::{report, sources};

/// The most words that the pages for users may have together, counted as by `wc -w`.
const MANUAL_WORDS_MAX: usize = 33_000;

/// The most words that each page may have. STYLE.md says where the facts belong that do not fit.
const PAGE_WORDS_MAX: &[(&str, usize)] = &[
    ("README.md", 950),
    ("docs/SUMMARY.md", 250),
    ("docs/actor-state.md", 450),
    ("docs/actors.md", 1300),
    ("docs/caches.md", 800),
    ("docs/clusters.md", 800),
    ("docs/comparison.md", 950),
    ("docs/concepts.md", 1050),
    ("docs/databases.md", 750),
    ("docs/deployment.md", 1700),
    ("docs/discovery.md", 500),
    ("docs/durable-actors.md", 950),
    ("docs/features.md", 400),
    ("docs/guarantees.md", 2050),
    ("docs/interfaces.md", 300),
    ("docs/introduction.md", 150),
    ("docs/jobs.md", 1400),
    ("docs/keyed-actors.md", 850),
    ("docs/limits.md", 1150),
    ("docs/links-and-monitors.md", 750),
    ("docs/locks.md", 500),
    ("docs/metrics-and-health.md", 700),
    ("docs/names-and-groups.md", 700),
    ("docs/observer.md", 550),
    ("docs/operating-tables.md", 1150),
    ("docs/recipes.md", 700),
    ("docs/refs.md", 550),
    ("docs/reminders.md", 300),
    ("docs/remote-actors.md", 750),
    ("docs/reports.md", 200),
    ("docs/running.md", 700),
    ("docs/schema-lock.md", 300),
    ("docs/security.md", 850),
    ("docs/shell.md", 500),
    ("docs/singletons.md", 650),
    ("docs/stored-values.md", 450),
    ("docs/stores.md", 500),
    ("docs/supervision.md", 1000),
    ("docs/tables.md", 1150),
    ("docs/testing-your-program.md", 850),
    ("docs/topics.md", 750),
    ("docs/troubleshooting.md", 1000),
    ("docs/tutorial.md", 2350),
    ("docs/upgrades.md", 850),
];

#[test]
fn the_manual_keeps_to_its_word_budget() {
    let mut budgets: BTreeMap<&str, usize> = PAGE_WORDS_MAX.iter().copied().collect();
    let mut complaints = Vec::new();
    let mut total = 0;
    for (path, text) in user_pages() {
        let words = text.split_whitespace().count();
        total += words;
        match budgets.remove(path.as_str()) {
            Some(budget) if words <= budget => {}
            Some(budget) => complaints.push(format!("{path}: {words} words; at most {budget}")),
            None => complaints.push(format!("{path}: give it a budget in PAGE_WORDS_MAX")),
        }
    }
    complaints.extend(budgets.keys().map(|path| format!("{path} has a budget, but is no page")));
    if total > MANUAL_WORDS_MAX {
        complaints.push(format!("the manual has {total} words; at most {MANUAL_WORDS_MAX}"));
    }
    report(&complaints);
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
