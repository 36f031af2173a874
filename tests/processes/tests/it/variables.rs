//! The builder refuses near misses of the environment variables that it reads.

use std::process::{Command, Output};

use crate::binary::example;

/// Runs an example whose nodes have a cookie, and so read the variables of discovery.
fn run_with(variable: &str) -> Output {
    Command::new(example("remote_spawn")).env(variable, "machine:").output().unwrap()
}

#[test]
fn a_near_miss_is_refused_with_the_right_name() {
    let near_misses = [
        ("STARLINGS_DISCOVERY", "STARLINGS_DISCOVER"),
        ("STARLING_DISCOVER", "STARLINGS_DISCOVER"),
        ("starlings_discover", "STARLINGS_DISCOVER"),
        ("STARLINGS_LABLES", "STARLINGS_LABELS"),
        ("STARLINGS_LABEL", "STARLINGS_LABELS"),
    ];
    for (typed, meant) in near_misses {
        let output = run_with(typed);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains(typed) && error.contains(meant),
            "{error}"
        );
    }
}

#[test]
fn a_variable_of_the_program_or_of_the_runner_is_ignored() {
    for variable in
        ["STARLINGS_NAME", "STARLINGS_NAMESPACE", "STARLINGS_COOKIES", "STARLINGS_SHOP_URL"]
    {
        let output = run_with(variable);
        assert!(output.status.success(), "{variable}: {}", String::from_utf8_lossy(&output.stderr));
    }
}
