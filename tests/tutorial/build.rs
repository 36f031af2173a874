//! Follows the tutorial as a reader does, and writes the project's files after each step to `OUT_DIR/stepN`.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const PAGE: &str = "../../docs/tutorial.md";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={PAGE}");
    let page = fs::read_to_string(PAGE)?.replace("\r\n", "\n");
    let mut files = BTreeMap::new();
    for section in page.split("\n## ") {
        // The parts alternate between prose and the content of a code block.
        let parts: Vec<&str> = section.split("```").collect();
        for pair in parts.chunks_exact(2) {
            let [before, block] = pair else { continue };
            let Some((language @ ("rust" | "diff"), code)) = block.split_once('\n') else {
                continue;
            };
            let name = file_name(before).ok_or("a listing must follow \"`src/NAME`:\"")?;
            let file: &mut String = files.entry(name).or_default();
            *file = if language == "diff" { patched(file, code)? } else { code.to_owned() };
        }
        let Some(step) = step_number(section) else { continue };
        let folder = PathBuf::from(env::var("OUT_DIR")?).join(format!("step{step}"));
        fs::create_dir_all(&folder)?;
        for (name, code) in &files {
            fs::write(folder.join(name), code)?;
        }
        if !fs::exists(format!("src/bin/step{step}.rs"))? {
            return Err(format!("step {step} is not compiled: add src/bin/step{step}.rs").into());
        }
    }
    Ok(())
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
