//! A program may call us from the destructor of its thread-local, when ours are already destroyed. A panic there aborts the
//! process.

use super::{LIBRARIES, code_lines, report, sources};

/// Text in the declaration of a thread-local that suggests a destructor.
const OWNERS: &[&str] = &["RefCell<", "OnceCell<", "Arc<", "Box<", "String", "Vec<"];

#[test]
fn a_thread_local_with_a_destructor_is_used_only_through_try_with() {
    let mut complaints = Vec::new();
    for (path, text) in sources(LIBRARIES) {
        let blocks = text.split("thread_local! {").skip(1);
        let blocks = blocks.filter_map(|rest| rest.split("\n}").next());
        for name in blocks.flat_map(code_lines).filter_map(|(_, line)| name_if_destroyed(line)) {
            let (used, used_safely) = (format!("{name}."), format!("{name}.try_with("));
            for (number, line) in code_lines(&text) {
                let mut words = line.split([' ', '(', '!']);
                if words.any(|word| word.starts_with(&used)) && !line.contains(&used_safely) {
                    complaints.push(format!("{path}:{number}: use `{name}.try_with`"));
                }
            }
        }
    }
    report(&complaints);
}

/// Returns the name of the thread-local that this line declares, if it has a destructor.
fn name_if_destroyed(line: &str) -> Option<&str> {
    let (name, declared) = line.split_once("static ")?.1.split_once(": ")?;
    let is_owner = OWNERS.iter().any(|owner| declared.contains(owner));
    if is_owner && !declared.starts_with("ManuallyDrop<") { Some(name) } else { None }
}
