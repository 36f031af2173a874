//! The commands for the stored messages of durable actors. A node with the store carries them out.

use std::time::Duration;

use starlings::CallError;
use starlings::tables::durable::Control;

use crate::failure::Failure;
use crate::session::{Outcome, Session};
use crate::words::Words;

/// How long the shell waits for a control. A switch converts every outbox in the store, and the others fail by themselves
/// within seconds if the store is down.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(10 * 60);

pub(super) async fn list(session: &mut Session, words: Words<'_>) -> Outcome {
    super::reports::named(session, "durable_messages", words).await
}

pub(super) async fn retry(session: &mut Session, mut words: Words<'_>) -> Outcome {
    control(session, Control::Retry(message_id(&mut words)?), words).await
}

pub(super) async fn discard(session: &mut Session, mut words: Words<'_>) -> Outcome {
    control(session, Control::Discard(message_id(&mut words)?), words).await
}

pub(super) async fn force_discard(session: &mut Session, mut words: Words<'_>) -> Outcome {
    control(session, Control::ForceDiscard(message_id(&mut words)?), words).await
}

pub(super) async fn is_switched(session: &mut Session, words: Words<'_>) -> Outcome {
    control(session, Control::IsSwitched, words).await
}

pub(super) async fn switch(session: &mut Session, words: Words<'_>) -> Outcome {
    control(session, Control::Switch, words).await
}

fn message_id(words: &mut Words<'_>) -> Result<String, Failure> {
    let id = words.need("ID")?;
    if id.len() != 16 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        let why = "ID must have 16 hexadecimal digits, as shown by `durable list`";
        return Err(Failure::bad_command(why));
    }

    Ok(id.to_ascii_lowercase())
}

async fn control(session: &Session, control: Control, mut words: Words<'_>) -> Outcome {
    let target = session.target_node(&mut words).await?;
    words.end()?;
    if target == *session.node.name() && !session.tables.is_configured {
        let why = "this shell has only its own temporary tables: name a node that has the store, as the last argument";
        return Err(Failure::new("NotShared", why));
    }

    match control.run_on(&session.node, &target, CONTROL_TIMEOUT).await {
        Ok(Ok(answer)) => Ok(answer.into()),
        Ok(Err(why)) => Err(Failure::new("Failed", why)),
        Err(CallError::NoProc) => Err(Failure::new(
            "NotSupported",
            format!("{target} runs an earlier release, or was built without the feature `tables`"),
        )),
        Err(error) => Err(Failure::new(
            error.kind(),
            format!(
                "the command may have taken effect on {target}, and is safe to repeat: {error}"
            ),
        )),
    }
}
