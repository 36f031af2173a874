//! The subjects that need their own program, each in a folder of its own. ractor_cluster enables features of ractor that
//! would change both the ractor measured here and the one that Starlings depends on. kameo's remote actors pull in
//! libp2p, and tellus pulls in quinn.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::Subject;
use crate::child::Result;

pub const SUBJECTS: [Subject; 4] = [
    Subject::RactorCluster,
    Subject::RactorClusterTls,
    Subject::KameoRemote,
    Subject::Tellus,
];

/// Builds the subject's program, and returns its path.
pub fn build(subject: Subject) -> Result<PathBuf> {
    let name = match subject {
        Subject::RactorClusterTls => Subject::RactorCluster.name(),
        _ => subject.name(),
    };
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    let own = std::env::current_exe()?;
    let target = own
        .ancestors()
        .nth(2)
        .ok_or("no target directory")?
        .join("peers");
    let mut cargo = Command::new("cargo");
    cargo
        .args([
            "build",
            "--release",
            "--locked",
            "--quiet",
            "--manifest-path",
        ])
        .arg(folder.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(&target);
    if !cargo.status()?.success() {
        return Err("its program could not be built".into());
    }
    let program = format!("bench-{}", name.replace('_', "-"));
    Ok(target.join("release").join(program))
}
