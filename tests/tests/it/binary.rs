//! Finds the program under test.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// Returns the path of `starlings`, built from the current sources with the profile of this test.
///
/// Cargo does not build other packages' binaries for a test, so this function runs cargo, which is quick when nothing has
/// changed. Set `STARLINGS_BIN` to test another binary instead.
pub(crate) fn starlings() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| match std::env::var_os("STARLINGS_BIN") {
        Some(binary) => binary.into(),
        None => build(),
    })
}

fn build() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    // target/<profile>/deps/it-<hash>
    let profile = test.ancestors().nth(2).unwrap();
    let target = profile.parent().unwrap();
    let name = match profile.file_name().unwrap().to_str().unwrap() {
        "debug" => "dev",
        other => other,
    };
    let mut cargo = Command::new(env!("CARGO"));
    // With a test among the targets, cargo selects the same features as for `cargo test --workspace`, and so reuses
    // the libraries of that build.
    cargo.args(["build", "--quiet", "--workspace", "--bin", "starlings", "--test", "tidy"]);
    cargo.args(["--profile", name]);
    // Some build scripts run again if these variables, which cargo has set for this test, differ from their last run.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    cargo.arg("--target-dir").arg(target).current_dir(env!("CARGO_MANIFEST_DIR"));
    let built = cargo.output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    profile.join("starlings")
}
