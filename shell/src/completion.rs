//! Decides what Tab offers at the prompt. The usage of each command says what its arguments are.

mod cluster;

use starlings::inspection::Escaped;

use crate::commands::{self, COMMANDS, attached};
use crate::types::TYPES;
pub(crate) use cluster::Cluster;

/// The words that follow the arguments of `spawn`.
const SPAWN_OPTIONS: [&str; 5] = ["on", "link", "monitor", "name", "timeout"];

/// The built-in commands whose names are likely to begin a command of a program too.
const YIELDING: [&str; 4] = ["checkpoint", "stop", "evacuate", "resume"];

/// A kind of word that only a running node can list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Subject {
    /// The attached program's own commands.
    Commands,
    Nodes,
    Names,
    /// The `KIND/ID` of each running keyed actor.
    Keys,
    /// The `KIND/ID` of each resident, even if it is not running.
    Residents,
    Pids,
    Reports,
    Groups,
    Caches,
}

/// Returns where the completed part starts, and the possible completions. `list` is given the part that has been typed.
fn candidates(
    line: &str,
    is_attached: bool,
    list: impl Fn(Subject, &str) -> Vec<String>,
) -> (usize, Vec<String>) {
    let typed = line.trim_start();
    let (is_help, typed) = typed.strip_prefix("help ").map_or((false, typed), |it| (true, it));
    let built_in = COMMANDS.iter().map(|command| command.name);
    let built_in = built_in.filter(|name| !is_attached || attached::is_available(name));
    let mut names: Vec<_> = built_in.map(ToOwned::to_owned).collect();
    let command = commands::find(typed).ok().filter(|_| typed.contains(' '));
    // A program's command may begin with the name of a built-in one, as `stop all` does.
    let may_be_custom =
        command.as_ref().is_none_or(|(command, _)| YIELDING.contains(&command.name));
    if is_attached && !is_help && may_be_custom {
        names.extend(list(Subject::Commands, typed));
    }
    let found = starting_with(typed, names);
    let Some((command, _)) = command.filter(|_| found.is_empty() && !is_help) else {
        return (line.len() - typed.len(), found);
    };
    let command = match attached::attached_form(command.name) {
        Some(attached) if is_attached => attached,
        Some(_) | None => command,
    };
    let (before, word) = typed.rsplit_once(' ').unwrap_or_default();
    let Some(position) =
        before.split_whitespace().count().checked_sub(command.name.split(' ').count())
    else {
        return (line.len(), Vec::new());
    };
    let argument = command.args.split(' ').nth(position).unwrap_or_default();
    let takes_names = is_attached && ["info", "kill", "exit"].contains(&command.name);
    let words = match (command.name, argument.trim_matches(['[', ']'])) {
        ("spawn", "TYPE") => TYPES.iter().map(|known| known.name.to_owned()).collect(),
        ("spawn", _) if before.ends_with(" on") => list(Subject::Nodes, word),
        ("spawn", _) => SPAWN_OPTIONS.map(ToOwned::to_owned).into(),
        ("report", "NAME") => list(Subject::Reports, word),
        ("whereis", "NAME") | (_, "PID" | "PID|NAME") if is_attached && word.contains('/') => {
            [list(Subject::Names, word), list(Subject::Keys, word)].concat()
        }
        (_, "KIND/ID") => list(Subject::Residents, word),
        ("whereis" | "unregister" | "global whereis" | "global unregister", "NAME") => {
            list(Subject::Names, word)
        }
        (_, "GROUP") => list(Subject::Groups, word),
        (_, "CACHE") => list(Subject::Caches, word),
        (_, "NODE") => list(Subject::Nodes, word),
        (_, "PID" | "PID|NAME") if word.starts_with('<') => list(Subject::Pids, word),
        (_, "PID") if !takes_names => list(Subject::Pids, word),
        (_, "PID" | "PID|NAME") => list(Subject::Names, word),
        _ => Vec::new(),
    };
    let words = words.into_iter().filter(|word| !word.contains(char::is_whitespace));
    (line.len() - word.len(), starting_with(word, words))
}

/// Other nodes choose some of the words, so those with control characters are left out.
fn starting_with(typed: &str, words: impl IntoIterator<Item = String>) -> Vec<String> {
    let is_offered = |word: &String| word.starts_with(typed) && Escaped(word).to_string() == *word;
    let mut found: Vec<_> = words.into_iter().filter(is_offered).map(|word| word + " ").collect();
    found.sort_unstable();
    found.dedup();
    found
}

#[cfg(test)]
mod tests;
