//! A crate offers its siblings one hidden module, `internal`, and hides nothing else.

use super::{code_lines, product, report, sources};

/// The support of the macros: the code that they generate, and the items of visible traits that they implement.
const MACRO_SUPPORT: &[&str] = &[
    "extensions/tables/src/durable.rs",
    "runtime/macros/src/",
    "runtime/src/actor.rs",
    "runtime/src/function.rs",
    "runtime/src/routing/waiting_cast.rs",
    "runtime/src/supervisor/child.rs",
];

/// Single items that may be hidden: the file, and the start of the item.
const EXCEPTIONS: &[(&str, &str)] = &[
    // The paths that the code of the macros names.
    ("runtime/src/lib.rs", "pub mod generated;"),
    ("src/lib.rs", "pub use starlings_runtime as runtime;"),
    // An exported macro is always in the root of its crate.
    ("runtime/src/diagnostics/problems.rs", "macro_rules! report_error "),
    ("src/internal/testing.rs", "macro_rules! if_tables "),
    // The tests of the lobby call this, so programs may, although its result is no part of the API.
    ("runtime/src/diagnostics/problems.rs", "pub fn problems("),
    // Every type implements `Event`, so no program writes or calls this method.
    ("runtime/src/actor/events.rs", "fn type_name("),
    // Only the crate's own impls of these visible traits define these methods, and only the crate calls them.
    ("extensions/jobs/src/job.rs", "fn into_error("),
    ("extensions/jobs/src/job/arguments.rs", "fn join("),
    ("extensions/jobs/src/job/arguments.rs", "fn rearrange<"),
    ("extensions/tables/src/proto/keys.rs", "fn append_part_kinds("),
    // This impl never applies, and only improves an error message.
    (
        "runtime/src/compile_errors.rs",
        "impl<A: ?Sized + Referent<Actor: Referable> + NeverImplemented>",
    ),
];

#[test]
fn only_internal_and_the_support_of_macros_are_hidden() {
    let mut complaints = Vec::new();
    for (path, text) in &sources(&product()) {
        if !path.ends_with(".rs") || MACRO_SUPPORT.iter().any(|start| path.starts_with(start)) {
            continue;
        }

        for (number, _) in code_lines(text).filter(|(_, line)| line.contains("doc(hidden)")) {
            let mut following = text.lines().skip(number).map(str::trim_start);
            let item = following.find(|line| !line.starts_with("#[")).unwrap();
            if !may_be_hidden(path, item) {
                complaints.push(format!("{path}:{number}: offer this item through `internal`"));
            }
        }
    }
    report(&complaints);
}

fn may_be_hidden(path: &str, item: &str) -> bool {
    let is_internal = path.ends_with("src/lib.rs") && item.starts_with("pub mod internal");
    is_internal || EXCEPTIONS.iter().any(|(file, start)| path == *file && item.starts_with(start))
}
