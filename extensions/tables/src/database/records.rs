//! Reads and changes states of a [`Store`] that no actor owns: the copies of a move, and the states of reserved kinds.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use starlings_runtime::Node;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, RetryPolicy};
use tokio::time::sleep;

use crate::store::{
    Answer, DatabaseError, StateChange, StateKey, StateRange, StateWrite, Store, StoredState,
};

/// The most states in one query.
pub(crate) const PAGE_MAX: usize = 256;

/// How many states are changed at once.
const CONCURRENT_MAX: usize = 16;

/// How often an update may lose against other nodes before it fails, which takes about a second.
const CONFLICTS_MAX: u32 = 12;

/// The kind whose states are the records of the kept keys of a keyed actor type. No such type has a slash in its name.
pub(crate) fn kept_kind(kind: &str) -> Arc<str> {
    format!("starlings/kept/{kind}").into()
}

pub(crate) fn page_of(kind: &str, count: usize) -> StateRange {
    StateRange { kind: kind.into(), from: String::new(), to: None, count }
}

/// Passes the states of a kind to `accept`, and returns the first key for which that returns `false`.
pub(crate) async fn scan(
    store: &dyn Store,
    kind: &str,
    mut accept: impl FnMut(&str, &StoredState) -> bool,
) -> Result<Option<StateKey>, DatabaseError> {
    let mut range = page_of(kind, PAGE_MAX);
    loop {
        let page = store.states(&range).await?;
        let Some((last, _)) = page.last() else { return Ok(None) };
        range.from = format!("{last}\0");
        if let Some((key, _)) = page.into_iter().find(|(key, state)| !accept(key, state)) {
            return Ok(Some(StateKey { kind: range.kind, key: key.into() }));
        }
    }
}

pub(crate) fn first_write(key: &StateKey, owner: u64, change: StateChange) -> StateWrite {
    StateWrite {
        key: key.clone(),
        owner,
        number: 1,
        change,
        attachments: Vec::new(),
        rows: Vec::new(),
    }
}

/// Replaces a state by a function of it, atomically. `None` stands for no state.
pub(crate) fn update<'a>(
    store: &'a dyn Store,
    node: &'a Node,
    key: StateKey,
    change: impl Fn(Option<&StoredState>) -> Option<StoredState> + Send + 'a,
) -> Answer<'a, ()> {
    Box::pin(async move {
        for conflicts in 0..CONFLICTS_MAX {
            let before = store.load(&key).await?;
            if change(before.state.as_ref()) == before.state {
                return Ok(());
            }
            let owner = node.platform().random();
            let taken = store.take_over(&key, before.owner, owner).await?;
            if taken.owner == Some(owner) {
                let change =
                    change(taken.state.as_ref()).map_or(StateChange::Remove, StateChange::Save);
                if store.write(&first_write(&key, owner, change)).await? == Some(owner) {
                    return Ok(());
                }
            }
            sleep(RetryPolicy::TRANSIENT.pause(conflicts)).await;
        }
        Err(DatabaseError::Unavailable(format!(
            "other nodes keep changing a state of {:?}",
            key.kind
        )))
    })
}

/// Runs an update for each item, several at once, until one fails.
pub(crate) async fn run_all<'a, K: Ord, V>(
    mut items: OrdMap<K, V>,
    update: impl Fn((K, V)) -> Answer<'a, ()>,
) -> Result<(), DatabaseError> {
    let mut next = move || items.pop_first().map(&update);
    let mut running: Vec<_> = std::iter::from_fn(&mut next).take(CONCURRENT_MAX).collect();
    while !running.is_empty() {
        let (index, outcome) = poll_fn(|context| {
            let polls = running.iter_mut().map(|update| update.as_mut().poll(context));
            let ended = polls.enumerate().find(|(_, poll)| poll.is_ready());
            ended.map_or(Poll::Pending, |(index, poll)| poll.map(|outcome| (index, outcome)))
        })
        .await;
        outcome?;
        drop(running.swap_remove(index));
        running.extend(next());
    }
    Ok(())
}
