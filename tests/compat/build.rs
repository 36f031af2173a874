//! Makes the programs modules of one executable, so that the libraries are linked once and generic code is shared.
//!
//! A program's `main` is private to its module. So the module is a copy of the program in `OUT_DIR`, with a public
//! function at its end. Line numbers in compiler errors are those of the original.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The programs that `Cargo.toml` builds as executables of their own. Folders, such as `cluster`, are never modules.
const SEPARATE: &[&str] = &["own_names", "till"];

const ENTRY: &str = "
pub(crate) fn run_as_program() -> ::std::process::ExitCode {
    ::std::process::Termination::report(main())
}
";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=programs");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    copy_folder(Path::new("programs"), &out.join("programs"))?;

    let mut list = String::new();
    for entry in fs::read_dir("programs")? {
        let file = entry?.file_name();
        let Some(name) = file.to_str().and_then(|file| file.strip_suffix(".rs")) else { continue };
        if SEPARATE.contains(&name) || (name == "tls" && !cfg!(feature = "tls")) {
            continue;
        }
        let copy = out.join("programs").join(&file);
        fs::write(&copy, fs::read_to_string(&copy)? + ENTRY)?;
        writeln!(list, "    {name} {copy:?}")?;
    }
    // `src/main.rs` and `tests/run.rs` each define this macro.
    Ok(fs::write(out.join("programs.rs"), format!("programs! {{\n{list}}}\n"))?)
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy_folder(&from, &to)?;
        } else {
            fs::write(to, fs::read(from)?)?;
        }
    }
    Ok(())
}
