//! Markers, by which a keyed actor with an outbox is started again although nobody calls it. A singleton has its supervisor for that.
//!
//! A marker is a saved state of its own, which an instance writes before the first commit that has a line. Invariant: if a stored
//! ledger has lines, the marker of the instance that wrote it exists.

use std::ops::Bound;
use std::time::Duration;

use starlings_runtime::service::{HoldsKey, Namespace, Problem};
use starlings_runtime::{AnyPid, BoxFuture, Node};
use tokio::time::sleep;

use super::Durable;
use super::courier::Receiver;
use super::wire::{Request, Response};
use crate::error::TableError;
use crate::saved::SavedStates;
use crate::saved::instance::{Instance, record_of};
use crate::saved::write_queue::WritePermit;
use crate::service::Tables;
use crate::store::StateKey;
use crate::transaction::Tx;

/// The kind under which markers are stored. The key of one is the kind of its actor, a slash, and its id.
const KIND: &str = "starlings.senders";

/// How often a host looks for senders without an instance, which is how long their messages may wait after a failover.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// How many markers are read at once, which is also the most senders that one host wakes at a time.
const PAGE_LEN: usize = 256;

/// The key of the actor, and the instance that wrote the marker.
type Value = (String, AnyPid);

#[derive(Default, Clone, Copy)]
pub(super) struct Marker {
    pub(super) id: u64,
    pub(super) is_needed: bool,
    is_written: bool,
}

impl Marker {
    pub(super) const fn new(id: u64) -> Self {
        Self { id, is_needed: false, is_written: false }
    }
}

fn markers(tables: &Tables) -> SavedStates<Value> {
    tables.keyed_states(KIND)
}

impl Instance {
    /// Writes the marker, if the commit that follows needs it.
    pub(in crate::saved) async fn write_marker(
        &self,
        permit: &WritePermit,
    ) -> Result<(), TableError> {
        let marker = self.state.lock().durable.as_ref().map(|book| book.marker);
        let Some(Marker { id, is_needed: true, is_written: false }) = marker else { return Ok(()) };
        if self.key.kind.is_empty() {
            return Ok(());
        }
        let key = StateKey { kind: KIND.into(), key: format!("{}/{id}", self.key.kind).into() };
        let record = record_of(&self.tables, &key, &self.pid)?;
        let value = self.tables.encode_value(&(&*self.key.key, &self.pid), &[])?;
        let mut set = |tx: &mut Tx<'_>| {
            record.set_state(tx, Some(&value));
            Ok(())
        };
        permit.run(record.take_over(&mut |_, _| Ok(()))).await?;
        permit.run(record.commit(&mut set)).await?;
        self.state.lock().book().marker.is_written = true;
        Ok(())
    }

    /// Removes the marker of an instance that has exited, if it has stored a ledger without lines. Otherwise a sweep does.
    pub(in crate::saved) async fn remove_marker(&self) {
        let id = {
            let state = self.state.lock();
            let book = state.durable.as_ref().filter(|_| state.is_all_stored());
            let book = book
                .filter(|it| it.marker.is_written && it.ledger.lines.is_empty() && !it.is_dirty);
            book.map(|book| book.marker.id)
        };
        if let Some(id) = id
            && let Ok(permit) = WritePermit::wait(&self.tables, &self.pid, 0).await
        {
            let _ =
                permit.run(markers(&self.tables).remove(&format!("{}/{id}", self.key.kind))).await;
        }
    }
}

/// Returns the markers of a kind that follow the one named `after`, and advances that. It must begin empty.
pub(super) async fn next_page(
    tables: &Tables,
    kind: &str,
    after: &mut String,
) -> Result<Vec<(String, Value)>, TableError> {
    // `0` is the character after the slash, which a kind never contains.
    let (start, end) = (format!("{kind}/"), format!("{kind}0"));
    let range =
        (Bound::Excluded(start.as_str().max(after.as_str())), Bound::Excluded(end.as_str()));
    let page = markers(tables).page(range, PAGE_LEN).await?;
    if let Some((last, _)) = page.last() {
        after.clone_from(last);
    }
    Ok(page)
}

/// Returns the task with which a host starts the senders of its shards that have no instance.
#[must_use]
pub fn wake_senders<A: Durable>(
    node: &Node,
    kind: &str,
    holds: HoldsKey,
) -> BoxFuture<'static, ()> {
    Box::pin(drive_sweeps(node.clone(), kind.to_owned(), Receiver::of::<A>(), holds))
}

async fn drive_sweeps(node: Node, kind: String, sender: Receiver, holds: HoldsKey) {
    loop {
        sleep(SWEEP_INTERVAL).await;
        let mut after = String::new();
        // The actors report a store that cannot be read, since they cannot start either.
        while let Ok(page) = next_page(&Tables::of(&node), &kind, &mut after).await {
            let is_last = page.len() < PAGE_LEN;
            let is_due = |(key, pid): &Value| !(pid.is_local() && node.is_alive(pid)) && holds(key);
            let due = page.into_iter().filter(|(_, value)| is_due(value));
            let start =
                |(name, (key, _))| node.run(wake(node.clone(), sender, kind.clone(), name, key));
            for waking in due.map(start).collect::<Vec<_>>() {
                let _ = waking.await;
            }
            if is_last {
                break;
            }
        }
    }
}

/// Starts a sender, and removes the marker once another instance has committed. That instance has fenced the marker's writer, and
/// has written a marker of its own if it has lines.
async fn wake(node: Node, sender: Receiver, kind: String, name: String, key: String) {
    let Some(marker) = name.rsplit('/').next().and_then(|id| id.parse().ok()) else { return };
    match sender.ask(&node, (Namespace::Kind(kind.clone()), key), &Request::Wake { marker }).await {
        Ok(Response::Done) => _ = markers(&Tables::of(&node)).remove(&name).await,
        Err(error) if !node.is_leaving() => {
            let text =
                "an actor that may have undelivered messages cannot be started; this is retried";
            node.report_problem(Problem::error("SenderNotStarted", &kind, &error).described(text));
        }
        Ok(_) | Err(_) => {}
    }
}
