//! The lobby's page lists the files of `examples/lobby`, whose own tests run them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const LISTINGS: &str = concat!(env!("OUT_DIR"), "/lobby");
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/lobby/src");

/// The files that the page tells the reader to copy.
const COPIED: [&str; 2] = ["launcher.rs", "local.rs"];

#[test]
fn the_listings_are_the_files_of_the_example() {
    let mut names = files_below(Path::new(LISTINGS));
    for name in &names {
        let listing = fs::read_to_string(Path::new(LISTINGS).join(name)).unwrap();
        let file = fs::read_to_string(Path::new(EXAMPLE).join(name)).unwrap();
        assert!(
            listing.lines().eq(file.lines()),
            "copy examples/lobby/src/{} into its listing in docs/lobby.md",
            name.display()
        );
    }

    names.extend(COPIED.map(PathBuf::from));
    assert_eq!(names, files_below(Path::new(EXAMPLE)), "docs/lobby.md must list every file");
}

/// Returns the paths of all files below a folder, relative to that folder.
fn files_below(folder: &Path) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            files.extend(files_below(&entry.path()).iter().map(|file| name.join(file)));
        } else {
            files.insert(name);
        }
    }
    files
}
