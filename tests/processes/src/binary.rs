//! Finds the programs under test that belong to other packages: the shell, and some examples.
//!
//! Cargo does not build those for a test, so the first call runs cargo, which is quick when nothing has changed.
//! `STARLINGS_PREBUILT` skips that; `.ci/tests` sets it, because it has built them already.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The examples that tests run.
const EXAMPLES: &[&str] =
    &["bank", "carts", "counters", "farm", "farm_host", "remote_spawn", "service", "stored_carts"];

/// Returns the path of the shell. Set `STARLINGS_BIN` to test another binary instead.
pub fn starlings() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| {
        std::env::var_os("STARLINGS_BIN").map_or_else(|| built().join("starlings"), PathBuf::from)
    })
}

/// Returns the path of an example.
pub fn example(name: &str) -> PathBuf {
    assert!(EXAMPLES.contains(&name), "add {name} to `EXAMPLES`");
    built().join("examples").join(name)
}

/// Returns the folder of this test's profile, once it has the programs of the current sources.
fn built() -> &'static Path {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| {
        // target/<profile>/build/<package>/<hash>/out/<test>
        let profile = std::env::current_exe().unwrap().ancestors().nth(5).unwrap().to_owned();
        if std::env::var_os("STARLINGS_PREBUILT").is_none() {
            build(&profile);
        }
        profile
    })
}

fn build(profile: &Path) {
    let name = match profile.file_name().unwrap().to_str().unwrap() {
        "debug" => "dev",
        other => other,
    };
    let mut cargo = Command::new(env!("CARGO"));
    // With examples among the targets, cargo selects the same features as for `cargo test --workspace`, and so reuses
    // that build.
    cargo.args(["build", "--quiet", "--workspace", "--bin", "starlings", "--profile", name]);
    cargo.args(EXAMPLES.iter().flat_map(|example| ["--example", example]));
    // Some build scripts run again if these variables, which cargo has set for this test, differ from their last run.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo.arg("--target-dir").arg(profile.parent().unwrap());
    let built = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
}
