//! The first tier of the tests covers every guarantee that virtual time can show.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::manual::{guarantees, promises};
use super::{report, root, sources};

/// The guarantees that only the second tier can test, each with what its tests need.
const SECOND_TIER_ONLY: &[(&str, &str)] =
    &[("node.blocked", "real threads"), ("store.same", "Postgres and Redis servers")];

#[test]
fn every_guarantee_has_a_test_in_the_first_tier() {
    let page = fs::read_to_string(root().join("docs/guarantees.md")).unwrap();
    let tested = promises_of_the_first_tier();
    let mut complaints = Vec::new();
    for id in guarantees(&page) {
        let is_excused = SECOND_TIER_ONLY.iter().any(|(excused, _)| *excused == id);
        if !is_excused && !tested.contains(id) {
            complaints.push(format!("{id} must have a test in a default member, without `ignore`"));
        }
    }
    for (id, needs) in SECOND_TIER_ONLY {
        if tested.contains(*id) || !guarantees(&page).any(|listed| listed == *id) {
            complaints.push(format!("{id} does not need {needs}: remove it from SECOND_TIER_ONLY"));
        }
    }
    report(&complaints);
}

fn promises_of_the_first_tier() -> BTreeSet<String> {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let (_, rest) = manifest.split_once("default-members = [").unwrap();
    let (list, _) = rest.split_once(']').unwrap();
    let members: Vec<_> =
        list.split(',').map(|member| Path::new(member.trim().trim_matches('"'))).collect();

    let mut ids = BTreeSet::new();
    for (path, text) in sources(&["."]) {
        if !members.contains(&package_of(&path)) {
            continue;
        }
        for promise in promises(&text) {
            if !promise.attributes.contains("[ignore") {
                ids.insert(promise.id.to_owned());
            }
        }
    }
    ids
}

/// Returns the folder of the package that contains a file, as the workspace's manifest writes it.
fn package_of(file: &str) -> &Path {
    let mut folders = Path::new(file).ancestors();
    let folder = folders.find(|folder| root().join(folder).join("Cargo.toml").exists()).unwrap();
    if folder.as_os_str().is_empty() { Path::new(".") } else { folder }
}
