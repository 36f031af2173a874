//! Answers the questions of guests from this node's replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use starlings_replication::Driver;
use starlings_replication::proto::batch::{Batch, Message, Need};
use starlings_runtime::Reply;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{Answer, FETCH, Question, Subject};
use crate::catalog::{LOCKS, NAMES};
use crate::effects::Shared;
use crate::proto::State;

/// How long the answer to a guest that waits for a lock is held back at most. The guest then asks again.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(2);

/// Most such waits on one node. Further guests poll.
const REMOVAL_WAITS_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct RemovalWaits(Arc<Semaphore>);

impl Default for RemovalWaits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(REMOVAL_WAITS_MAX)))
    }
}

pub(crate) fn on_question(
    driver: &Arc<Driver<State, Shared>>,
    message: &Message<'_>,
    reply: Reply<Bytes>,
) {
    let Some((Question { group, index_min, subject }, _)) = message.read() else {
        return reply.send(Bytes::new());
    };
    let view = driver.effects().view.load_full();
    let Some(view) = view.filter(|view| view.group == group && view.index >= index_min) else {
        return send(reply, &Answer::Unavailable);
    };
    match subject {
        Subject::Rows(wanted) => {
            send(reply, &wanted.look_up(&view).map_or_else(Answer::TooLarge, Answer::Rows));
        }
        Subject::Removal { table, key, version } => {
            let permit = Arc::clone(&driver.effects().removal_waits.0).try_acquire_owned();
            let (Some(table), Ok(permit)) =
                ([LOCKS, NAMES].into_iter().find(|it| *it == table), permit)
            else {
                return send(reply, &Answer::Unavailable);
            };
            let own = Arc::clone(driver);
            driver.spawn(async move {
                let shared = own.effects();
                let is_gone = || {
                    let view = shared.view.load();
                    let row = view.as_ref().and_then(|view| view.rows.get(table, &key));
                    row.is_none_or(|row| row.version() != version)
                };
                let _ = timeout(REMOVAL_WAIT_MAX, shared.waiters.join(table, &key).until(is_gone))
                    .await;
                drop(permit);
                send(reply, &Answer::Waited);
            });
        }
    }
}

fn send(reply: Reply<Bytes>, answer: &Answer) {
    reply.send(Batch::of(FETCH, Need::Required, answer));
}
