//! The README's test command covers every guarantee of the core that virtual time can show, and CI runs every test of a promise.

use std::collections::BTreeSet;
use std::fs;

use super::manual::{guarantees, promises};
use super::{report, root, sources};

/// The guarantees that the README's command cannot test, each with what its tests need.
const NEED_MORE: &[(&str, &str)] = &[("node.blocked", "real threads")];

#[test]
fn every_guarantee_of_the_core_has_a_test_in_this_package() {
    let page = fs::read_to_string(root().join("docs/guarantees.md")).unwrap();
    let tested = promises_of_the_core_tests();
    let mut complaints = Vec::new();
    for id in guarantees(&page) {
        let is_excused = NEED_MORE.iter().any(|(excused, _)| *excused == id);
        if !is_excused && !tested.contains(id) {
            complaints.push(format!("{id} must have a test in tests/tests, without `ignore`"));
        }
    }
    for (id, needs) in NEED_MORE {
        if tested.contains(*id) || !guarantees(&page).any(|listed| listed == *id) {
            complaints.push(format!("{id} does not need {needs}: remove it from NEED_MORE"));
        }
    }
    report(&complaints);
}

/// `.ci/tests` finds these tests by the names of their functions, and leaves them to `.ci/long deferred`.
#[test]
fn a_very_slow_test_proves_no_promise_and_has_a_name_of_its_own() {
    const MARK: &str = "#[ignore = \"very slow\"]";
    let mut code = sources(&["."]);
    code.retain(|path, _| path.ends_with(".rs") && !path.contains("/tidy/"));

    let mut complaints = Vec::new();
    for (path, text) in &code {
        for promise in promises(text).iter().filter(|it| it.attributes.contains(MARK)) {
            complaints.push(format!("{path}: the test of {} must run in `.ci/run`", promise.id));
        }
        for rest in text.split(MARK).skip(1) {
            let (_, function) = rest.split_once("fn ").unwrap();
            let (name, _) = function.split_once('(').unwrap();
            let signature = format!("fn {name}(");
            if code.values().flat_map(|text| text.matches(&signature)).count() > 1 {
                complaints.push(format!("{path}: another function is also called {name}"));
            }
        }
    }
    report(&complaints);
}

/// Returns the promises that have a test in this package, without `ignore`.
fn promises_of_the_core_tests() -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for text in sources(&["tests/tests"]).values() {
        for promise in promises(text) {
            if !promise.attributes.contains("[ignore") {
                ids.insert(promise.id.to_owned());
            }
        }
    }
    ids
}
