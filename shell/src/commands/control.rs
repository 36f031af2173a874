//! Commands that control the shell itself: `help`, `sleep`, `await` and `quit`.

use std::time::Duration;

use serde_json::Value;
use starlings::runtime::internal::services::RetryPolicy;
use tokio::time::Instant;

use super::{COMMANDS, Command, family, named};
use crate::failure::Failure;
use crate::session::{Answer, Outcome, Session};
use crate::types::TYPES;
use crate::words::Words;

pub(super) fn help(_: &mut Session, words: Words<'_>) -> Outcome {
    let text = help_text(words.rest())?;
    let value = text.clone().into();
    Ok(Answer { value, text: Some(text) })
}

/// Returns the help for all commands, for one command, or for a family such as `cache`.
pub(crate) fn help_text(name: &str) -> Result<String, Failure> {
    let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
    if name.is_empty() {
        return Ok(listing(COMMANDS));
    }
    let Some(command) = named(&name) else {
        let family: Vec<_> = family(&name).collect();
        if family.is_empty() {
            let message = format!("unknown command {name:?}; `help` lists the commands");
            return Err(Failure::bad_command(message));
        }
        return Ok(listing(family));
    };
    let mut text = format!("{}\n    {}\n", usage(command.name, command.args), command.about);
    if ["spawn", "call", "cast", "types"].contains(&command.name) {
        text += "\nTypes that every shell can spawn, and their methods:\n";
        for known in TYPES {
            let methods = known.methods.join(", ");
            let what = format!("{}: {methods}", known.about);
            text += &two_columns(&usage(known.name, known.args), &what);
        }
    }
    Ok(text)
}

/// The help for the commands with these names.
pub(super) fn help_of(names: &[&str]) -> String {
    listing(COMMANDS.iter().filter(|command| names.contains(&command.name)))
}

/// One line for each command, with a heading before each topic.
pub(super) fn listing<'a>(commands: impl IntoIterator<Item = &'a Command>) -> String {
    let commands: Vec<&Command> = commands.into_iter().collect();
    let section = |topic: &[&Command]| {
        let lines = topic.iter().map(|c| two_columns(&usage(c.name, c.args), c.about));
        format!(
            "{}:\n{}",
            topic.first().map_or("", |command| command.topic),
            lines.collect::<String>()
        )
    };
    commands.chunk_by(|a, b| a.topic == b.topic).map(section).collect::<Vec<_>>().join("\n")
}

pub(super) fn usage(name: &str, args: &str) -> String {
    format!("{name} {args}").trim_end().to_owned()
}

/// Formats one line of help. A long usage gets a line of its own.
pub(super) fn two_columns(usage: &str, about: &str) -> String {
    if usage.chars().count() > 34 {
        return format!("  {usage}\n  {:34} {about}\n", "");
    }
    format!("  {usage:34} {about}\n")
}

pub(super) async fn sleep(_: &mut Session, mut words: Words<'_>) -> Outcome {
    let time = Duration::from_millis(words.parse("MS")?);
    words.end()?;
    tokio::time::sleep(time).await;
    Ok(true.into())
}

pub(super) fn quit(session: &mut Session, words: Words<'_>) -> Outcome {
    words.end()?;
    session.quits = true;
    Ok(true.into())
}

/// Repeats a command until it returns the wanted value. A failure is retried too, unless the command can never succeed.
pub(super) async fn wait(session: &mut Session, mut words: Words<'_>) -> Outcome {
    let time = Duration::from_millis(words.parse("MS")?);
    let (command, wanted) = split(words.rest())?;
    if let Ok((found, _)) = super::find(command)
        && ["await", "quit"].contains(&found.name)
    {
        let message = format!("`await` cannot repeat the command `{}`", found.name);
        return Err(Failure::bad_command(message));
    }
    let deadline = Instant::now() + time;
    let mut last: Outcome = Ok(Value::Null.into());
    let mut pauses = RetryPolicy::CONDITION.pauses();
    loop {
        match tokio::time::timeout_at(deadline, session.run(command)).await {
            Ok(Ok(answer)) if answer.value == wanted => return Ok(true.into()),
            Ok(Err(failure)) if failure.kind == "BadCommand" => return Err(failure),
            Ok(outcome) => last = outcome,
            Err(_elapsed) => return Err(timed_out(last)),
        }
        if Instant::now() >= deadline {
            return Err(timed_out(last));
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + pauses.next_pause())).await;
    }
}

fn timed_out(last: Outcome) -> Failure {
    let (message, last) = match last {
        Ok(answer) => (format!("the last value was {}", answer.value), Some(answer.value)),
        Err(failure) => (format!("the last error was {}: {}", failure.kind, failure.message), None),
    };
    let mut failure = Failure::new("Timeout", message);
    failure.last = last;
    failure
}

/// Splits `COMMAND == VALUE` at the last `==` that is followed by JSON, since the command may contain `==` too.
fn split(text: &str) -> Result<(&str, Value), Failure> {
    for (at, _) in text.rmatch_indices("==") {
        let (command, wanted) = text.split_at(at);
        let wanted = wanted.trim_start_matches('=');
        if let Ok(wanted) = serde_json::from_str(wanted) {
            return Ok((command.trim(), wanted));
        }
    }
    Err(Failure::bad_command("`await` must end with == and the JSON value to wait for"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_equals_with_json_behind_it_counts() {
        let (command, wanted) = split(r#"cache get c k == "a == b""#).unwrap();
        assert_eq!((command, wanted), ("cache get c k", "a == b".into()));
        assert_eq!(split("size == 3").unwrap().1, 3);
        assert!(split("size = 3").is_err());
        assert!(split("size == three").is_err());
    }

    #[test]
    fn help_lists_each_topic_once() {
        let help = help_text("").unwrap();
        for command in COMMANDS {
            let heading = format!("{}:", command.topic);
            assert_eq!(help.lines().filter(|line| *line == heading).count(), 1, "{heading}");
        }
        assert!(help_text("cache").unwrap().starts_with("Caches:\n  cache open"));
    }

    #[test]
    fn every_command_is_explained() {
        for command in COMMANDS {
            assert!(help_text(command.name).unwrap().contains(command.about));
        }
        assert!(help_text("group").unwrap().contains("group join"));
        assert_eq!(help_text("dance").unwrap_err().kind, "BadCommand");
    }
}
