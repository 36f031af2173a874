//! Follows the tutorials as a reader does, and writes the project's files to `OUT_DIR`.
//!
//! Each step that changes the first cluster or the shop gets a folder such as `shop/step2`, which a program in `src/bin/tutorial`
//! includes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

/// The contents of the reader's files, by their paths below `src`.
type Files = BTreeMap<String, String>;

/// The reader's project after a numbered section that has listings.
struct Step {
    number: u32,
    files: Files,
}

fn main() -> Result<()> {
    let out = PathBuf::from(env::var("OUT_DIR")?);

    let first_cluster = follow("../../docs/first-cluster.md", Files::new())?;
    // The shop promises that the first step of the first tutorial is enough to begin with.
    let inherited = first_cluster.first().ok_or("the first tutorial has no steps")?.files.clone();
    let shop = follow("../../docs/tutorial.md", inherited)?;

    let programs = programs()?;
    for (tutorial, steps) in [("first-cluster", first_cluster), ("shop", shop)] {
        for step in steps {
            let folder = format!("{tutorial}/step{}", step.number);
            if !programs.contains(&format!("/{folder}/main.rs")) {
                return Err(
                    format!("{folder} is not compiled: include it in src/bin/tutorial").into()
                );
            }
            write(&out.join(folder), &step.files)?;
        }
    }
    Ok(())
}

/// Applies the listings of a page to the files with which its reader begins.
fn follow(page: &str, mut files: Files) -> Result<Vec<Step>> {
    println!("cargo::rerun-if-changed={page}");
    let text = fs::read_to_string(page)?.replace("\r\n", "\n");

    let mut steps = Vec::new();
    for section in text.split("\n## ") {
        let before = files.clone();
        apply_listings(section, &mut files).map_err(|error| format!("{page}: {error}"))?;
        if let Some(number) = step_number(section)
            && files != before
        {
            steps.push(Step { number, files: files.clone() });
        }
    }
    Ok(steps)
}

fn apply_listings(section: &str, files: &mut Files) -> Result<()> {
    // The parts alternate between prose and the content of a code block.
    let parts: Vec<&str> = section.split("```").collect();
    for [before, block] in parts.as_chunks().0 {
        let Some((language @ ("rust" | "diff"), code)) = block.split_once('\n') else {
            continue;
        };
        let name = file_name(before).ok_or("a listing must follow \"`src/NAME`:\"")?;
        let file = files.entry(name.to_owned()).or_default();
        *file = if language == "diff" { patched(file, code)? } else { code.to_owned() };
    }
    Ok(())
}

/// Replaces a folder, so that no file of an earlier version of the page remains in it.
fn write(folder: &Path, files: &Files) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    for (name, code) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(path, code)?;
    }
    Ok(())
}

/// The text of all programs in `src/bin/tutorial`.
fn programs() -> Result<String> {
    let mut text = String::new();
    for entry in fs::read_dir("src/bin/tutorial")? {
        text += &fs::read_to_string(entry?.path())?;
    }
    Ok(text)
}

/// Applies a diff whose hunks are separated by `@@` lines. Each hunk must match in exactly one place.
fn patched(file: &str, diff: &str) -> Result<String, String> {
    let mut file = file.to_owned();
    for hunk in diff.split("@@\n") {
        let side = |mark: char| -> String {
            hunk.split_inclusive('\n').filter_map(|line| line.strip_prefix([' ', mark])).collect()
        };
        let old = side('-');
        if file.matches(&old).count() != 1 {
            return Err(format!("this change does not match in exactly one place:\n{hunk}"));
        }
        file = file.replace(&old, &side('+'));
    }
    Ok(file)
}

/// The number with which a section's heading starts.
fn step_number(section: &str) -> Option<u32> {
    section.split_once(". ")?.0.parse().ok()
}

/// The file that the last words before a listing name.
fn file_name(before: &str) -> Option<&str> {
    Some(before.trim_end().strip_suffix("`:")?.rsplit_once("`src/")?.1)
}
