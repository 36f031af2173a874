//! Answers the questions of guests from this node's replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use starlings_replication::Driver;
use starlings_replication::internal::proto::batch::{Batch, Message, Need};
use starlings_runtime::Reply;
use starlings_runtime::internal::ordered::OrdMap;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::{Answer, FETCH, Question, Subject, Wanted};
use crate::proto::{State, View};
use crate::replica::effects::Shared;
use crate::table::catalog::{LOCKS, NAMES};

/// How long the answer to a guest that waits for a lock is held back at most. The guest then asks again.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(2);

/// Most such waits on one node. Further guests poll.
const REMOVAL_WAITS_MAX: usize = 16 << 10;

/// How long a snapshot is kept after a guest has last fetched from it, at least and at most twice that.
const SNAPSHOT_KEPT: Duration = Duration::from_secs(2);

/// Most snapshots that are kept. They share their unchanged rows. Beyond this the oldest is dropped, and its guests start over.
const SNAPSHOTS_MAX: usize = 4096;

/// What a node holds for guests.
#[derive(Debug)]
pub(crate) struct Serving {
    removal_waits: Arc<Semaphore>,
    /// By index. While there are any, a task removes the unused ones.
    snapshots: Mutex<OrdMap<u64, Kept>>,
}

#[derive(Debug)]
struct Kept {
    view: Arc<View>,
    is_used: bool,
}

impl Default for Serving {
    fn default() -> Self {
        Self {
            removal_waits: Arc::new(Semaphore::new(REMOVAL_WAITS_MAX)),
            snapshots: Mutex::default(),
        }
    }
}

/// Keeps a snapshot for further fetches.
fn keep(driver: &Arc<Driver<State, Shared>>, view: Arc<View>) {
    let mut snapshots = driver.effects().serving.snapshots.lock();
    if snapshots.is_empty() {
        driver.spawn(drop_unused(Arc::clone(driver)));
    } else if snapshots.len() >= SNAPSHOTS_MAX && !snapshots.contains_key(&view.index) {
        snapshots.pop_first();
    }
    snapshots.insert(view.index, Kept { view, is_used: true });
}

async fn drop_unused(driver: Arc<Driver<State, Shared>>) {
    loop {
        sleep(SNAPSHOT_KEPT).await;
        let mut snapshots = driver.effects().serving.snapshots.lock();
        snapshots.retain(|_, kept| std::mem::take(&mut kept.is_used));
        if snapshots.is_empty() {
            return;
        }
    }
}

fn fetch(driver: &Arc<Driver<State, Shared>>, view: Arc<View>, wanted: &Wanted) -> Answer {
    let answer = wanted.look_up(&view).map_or_else(Answer::TooLarge, Answer::Rows);
    keep(driver, view);
    answer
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
        Subject::Rows(wanted) => send(reply, &fetch(driver, view, &wanted)),
        Subject::MoreRows(wanted) => {
            let kept = driver
                .effects()
                .serving
                .snapshots
                .lock()
                .get(&index_min)
                .map(|kept| Arc::clone(&kept.view));
            let kept = kept.filter(|view| view.group == group);
            send(reply, &kept.map_or(Answer::Expired, |view| fetch(driver, view, &wanted)));
        }
        Subject::Removal { table, key, version } => {
            let permit = Arc::clone(&driver.effects().serving.removal_waits).try_acquire_owned();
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
