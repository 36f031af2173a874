//! The warning that nearly all keys are in one shard.

use std::fs;

use starlings_fixtures::{log_to, simulate};
use tempfile::NamedTempFile;

use super::cluster::{host, start, workers};
use super::worker::Setup;

/// Starts 200 keys with this prefix, and returns the warnings that the node logs.
fn warnings_for(prefix: &str) -> Vec<String> {
    let file = NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false);
    let _logging = log_to(log.with_writer(file.reopen().unwrap()).finish());
    simulate(async |world| {
        let [a] = start(&world, ["a"]).await;
        host(&world, &a, Setup::default().keyed()).await;
        for number in 0..200 {
            workers(&a).get(format!("{prefix}{number}")).count().await.unwrap();
        }
    });
    let text = fs::read_to_string(file.path()).unwrap();
    text.lines().filter(|line| line.contains("one shard")).map(str::to_owned).collect()
}

#[test]
fn a_node_warns_only_if_nearly_all_keys_are_in_one_shard() {
    let warnings = warnings_for("user/");
    let says_all = |line: &String| line.contains("kind=workers") && line.contains("`user-1`");
    assert!(!warnings.is_empty() && warnings.iter().all(says_all), "{warnings:#?}");
    assert_eq!(warnings_for("user-"), [""; 0]);
}
