//! The shell's commands. One table drives parsing, help and completion.

mod actors;
pub(crate) mod addresses;
pub(crate) mod attached;
mod attached_lookups;
pub(crate) mod attached_placed;
pub(crate) mod caches;
mod control;
mod diagnostics;
mod durable;
mod groups;
mod inspect;
mod jobs;
mod methods;
mod names;
pub(crate) mod nodes;
mod placed;
mod reports;
mod residents;
mod spawning;
mod table;
pub(crate) mod tables;

use std::fmt;
use std::pin::Pin;

use crate::failure::Failure;
use crate::session::{Outcome, Session};
use crate::words::Words;
pub(crate) use control::help_text;
pub(crate) use table::COMMANDS;

/// One command.
#[derive(Debug)]
pub(crate) struct Command {
    /// The heading under which `help` lists the command.
    pub(crate) topic: &'static str,
    /// The name, of one or two words.
    pub(crate) name: &'static str,
    pub(crate) args: &'static str,
    pub(crate) about: &'static str,
    pub(crate) run: Run,
}

impl Command {
    pub(crate) async fn call(&self, session: &mut Session, words: Words<'_>) -> Outcome {
        match self.run {
            Run::Sync(run) => run(session, words),
            Run::Async(run) => run(session, words).await,
        }
    }

    /// Whether the command concerns state that connected nodes share.
    pub(crate) fn is_shared(&self) -> bool {
        let family = self.name.split(' ').next();
        matches!(family, Some("cache" | "group" | "global" | "keyed" | "placed" | "spread"))
    }
}

type CommandFuture<'a> = Pin<Box<dyn Future<Output = Outcome> + Send + 'a>>;

/// The function that runs a command.
pub(crate) enum Run {
    Sync(fn(&mut Session, Words<'_>) -> Outcome),
    Async(for<'a> fn(&'a mut Session, Words<'a>) -> CommandFuture<'a>),
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Run")
    }
}

/// Returns the command at the start of a line, and the words after it.
pub(crate) fn find(line: &str) -> Result<(&'static Command, Words<'_>), Failure> {
    let mut words = Words::new(line);
    let first = words.need("a command")?;
    let mut after = words.clone();
    if let Ok(Some(second)) = after.take() {
        let name = format!("{first} {second}");
        if let Some(command) = named(&name) {
            return Ok((command, after));
        }
    }
    if let Some(command) = named(&first) {
        return Ok((command, words));
    }
    let family: Vec<_> = family(&first).map(|command| command.name).collect();
    if family.is_empty() {
        let first: String = first.chars().take(32).collect();
        let message = format!("unknown command {first:?}; `help` lists the commands");
        return Err(Failure::bad_command(message));
    }
    Err(Failure::bad_command(format!("`{first}` needs a subcommand: {}", family.join(", "))))
}

fn named(name: &str) -> Option<&'static Command> {
    COMMANDS.iter().find(|command| command.name == name)
}

/// Returns the two-word commands that begin with this word.
fn family(first: &str) -> impl Iterator<Item = &'static Command> {
    COMMANDS.iter().filter(move |command| {
        let (family, second) = command.name.split_once(' ').unwrap_or((command.name, ""));
        family == first && !second.is_empty()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_words_win_over_one() {
        assert_eq!(find("group join g").unwrap().0.name, "group join");
        assert_eq!(find("nodes hidden").unwrap().0.name, "nodes");
        let refused = find("group dance").unwrap_err();
        assert!(refused.message.contains("group join"), "{refused:?}");
        assert_eq!(find("dance").unwrap_err().kind, "BadCommand");
    }

    #[test]
    fn no_command_is_there_twice() {
        let mut names: Vec<_> = COMMANDS.iter().map(|command| command.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), COMMANDS.len());
    }
}
