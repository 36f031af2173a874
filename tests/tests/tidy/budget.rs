//! The product's budgets of lines.
//!
//! A fix that adds a rule pays for it by deleting another. Lower a budget when you delete code, and let lines that move between
//! the runtime and the rest take their budget with them. A budget never excuses a fault, dense code or a lost comment: if you must
//! raise one, say why in the commit.

use super::{report, sources};

/// For `runtime/src`.
const RUNTIME_LINES_MAX: usize = 57_139;

/// For the other libraries, the macros and the shell.
const REST_LINES_MAX: usize = 113_759;

#[test]
fn the_product_stays_within_its_budgets() {
    let (mut runtime, mut rest) = (0, 0);
    for (path, text) in sources(&["."]).iter().filter(|(path, _)| is_product(path)) {
        let total = if path.starts_with("runtime/src/") { &mut runtime } else { &mut rest };
        *total += lines_of_code(text);
    }

    let mut complaints = Vec::new();
    let parts = [("the runtime", runtime, RUNTIME_LINES_MAX), ("the rest", rest, REST_LINES_MAX)];
    for (part, lines, lines_max) in parts {
        if lines > lines_max {
            complaints
                .push(format!("{part} has {lines} lines of code, and a budget of {lines_max}"));
        }
    }
    report(&complaints);
}

#[test]
fn comments_blank_lines_and_tests_are_free() {
    let text = "//! A module.\n\n#[cfg(test)]\nmod laws;\nfn one() {\n    // Why.\n}\n#[cfg(test)]\nmod tests {\n}\n";
    assert_eq!(lines_of_code(text), 4);

    assert!(is_product("cache/src/cache.rs"));
    for path in ["cache/src/cache/tests.rs", "tests/src/lib.rs", "extensions/runner/examples/a.rs"]
    {
        assert!(!is_product(path), "{path}");
    }
}

fn is_product(path: &str) -> bool {
    let is_aside = |folder| ["tests", "examples", "benches", "fuzz"].contains(&folder);
    path.ends_with(".rs") && !path.ends_with("tests.rs") && !path.split('/').any(is_aside)
}

/// Counts the lines before a file's inline tests, other than comments and blank lines.
fn lines_of_code(text: &str) -> usize {
    let lines: Vec<&str> = text.lines().collect();
    let begins_tests = |[attribute, item]: &[&str; 2]| {
        *attribute == "#[cfg(test)]" && item.starts_with("mod ") && item.ends_with(" {")
    };
    let end = lines.array_windows().position(begins_tests).unwrap_or(lines.len());

    let is_code = |line: &&str| !line.is_empty() && !line.starts_with("//");
    lines.iter().take(end).map(|line| line.trim()).filter(is_code).count()
}
