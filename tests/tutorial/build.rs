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
        let mut rest = section;
        while let Some((before, after)) = rest.split_once("```rust\n") {
            let name = file_name(before).ok_or("a listing must follow \"`src/NAME`:\"")?;
            let (code, after) = after.split_once("```").ok_or("a listing has no end")?;
            files.insert(name, code);
            rest = after;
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

/// The number with which a section's heading starts.
fn step_number(section: &str) -> Option<u32> {
    section.split_once(". ")?.0.parse().ok()
}

/// The file that the last words before a listing name.
fn file_name(before: &str) -> Option<&str> {
    Some(before.trim_end().strip_suffix("`:")?.rsplit_once("`src/")?.1)
}
