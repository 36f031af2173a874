//! Markers, by which a keyed actor is started again although nobody calls it. A singleton has its supervisor for that.
//!
//! Only the exit of an instance removes a record without a state. So an instance writes a marker, which is a saved state of its own,
//! before or with the first commit that leaves no state. Invariant: after a crash, such a record has a marker.
//!
//! In the format `Embedded`, a record with an outbox has a marker too, so its sender is started, and converts the outbox.

use std::ops::Bound;
use std::sync::Arc;

use starlings_runtime::internal::hosting::{HoldsKey, Namespace};
use starlings_runtime::internal::services::{NodeForServices, Problem};
use starlings_runtime::{AnyPid, Node, RefError};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::receiver::Receiver;
use super::sweep::SWEEP_INTERVAL;
use super::wire::{Request, Response};
use crate::error::TableError;
use crate::service::Tables;
use crate::state::SavedStates;
use crate::state::instance::{Instance, record_of};
use crate::state::record::Body;
use crate::state::write_queue::WritePermit;
use crate::store::StateKey;
use crate::transaction::Tx;

/// The kind under which markers are stored. The key of one is the kind of its actor, a slash, and its id.
const KIND: &str = "starlings.senders";

/// How many markers are read at once, which is also the most senders that one host wakes at a time.
const PAGE_LEN: usize = 256;

/// The key of the actor, and the instance that wrote the marker.
type Value = (String, AnyPid);

/// What an instance knows of its own marker.
#[derive(Default, Clone, Copy)]
pub(super) struct Marker {
    /// Drawn by the first attempt to write the marker, so that no two instances share one.
    id: Option<u64>,
    pub(super) is_needed: bool,
    is_written: bool,
}

fn markers(tables: &Tables) -> SavedStates<Value> {
    tables.keyed_states(KIND)
}

impl Instance {
    /// Runs a commit, and writes the marker: within it on the tables, and before it in a database, whose writes have
    /// one record each.
    pub(crate) async fn commit_with_marker(
        &self,
        permit: &WritePermit,
        body: Body<'_>,
    ) -> Result<(), TableError> {
        let random = || self.tables.node().platform().random();
        let id = *self.state.lock().book().marker.id.get_or_insert_with(random);
        let key = StateKey { kind: KIND.into(), key: format!("{}/{id}", self.key.kind).into() };
        let record = record_of(&self.tables, &key, &self.pid)?;
        let value = self.tables.encode_value(&(&*self.key.key, &self.pid), &[])?;
        let mut set = |tx: &mut Tx<'_>| {
            record.set_state(tx, Some(&value));
            Ok(())
        };
        if self.tables.database().is_some() {
            permit.run(record.take_over(&mut |_, _| Ok(()))).await?;
            permit.run(record.commit(&mut set)).await?;
            self.commit_as_owner(permit, body).await?;
        } else {
            self.commit_as_owner(permit, &mut |tx| set(tx).and_then(|()| body(tx))).await?;
        }
        self.state.lock().book().marker.is_written = true;
        Ok(())
    }

    /// Whether the next commit must be made by [`Instance::commit_with_marker`].
    pub(crate) fn lacks_marker(&self) -> bool {
        let Marker { is_needed, is_written, .. } = self.state.lock().book().marker;
        is_needed && !is_written && !self.key.kind.is_empty()
    }

    /// Answers [`Request::Wake`]. The response waits for the commit.
    pub(super) fn on_marker_found(self: &Arc<Self>, marker: u64) -> Response {
        // After a failure the instance exits, and its output gate fails all replies.
        let _ = self.add_to_commit(|state| {
            state.add_persisted(None, Vec::new());
            Ok(())
        });

        let is_own = self.state.lock().book().marker.id == Some(marker);
        if is_own { Response::Refused(String::new()) } else { Response::Done }
    }

    /// Removes the marker of an instance that has exited, if it has stored all its commits. Otherwise a sweep does.
    pub(crate) async fn remove_marker(&self) {
        let id = {
            let state = self.state.lock();
            let book = state.durable.as_ref().filter(|_| state.is_all_stored());
            book.filter(|book| book.marker.is_written).and_then(|book| book.marker.id)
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
async fn next_page(
    tables: &Tables,
    kind: &str,
    after: &mut String,
) -> Result<Vec<(String, Value)>, TableError> {
    // `0` is the character after the slash, which a kind never contains.
    let (start, end) = (format!("{kind}/"), format!("{kind}0"));
    let range =
        (Bound::Excluded(start.as_str().max(after.as_str())), Bound::Excluded(end.as_str()));
    let page = markers(tables).first(range, PAGE_LEN).await?;
    if let Some((last, _)) = page.last() {
        after.clone_from(last);
    }
    Ok(page)
}

/// The task with which a host starts the senders of its shards that have no instance. It reads at most 20 pages a second.
pub(super) async fn wake_senders(node: &Node, kind: &str, holds: &HoldsKey, sender: Receiver) {
    let (slots, mut after) = (Arc::new(Semaphore::new(PAGE_LEN)), String::new());
    loop {
        sleep(if after.is_empty() { SWEEP_INTERVAL } else { SWEEP_INTERVAL / 100 }).await;
        // The actors report a store that cannot be read, since they cannot start either.
        let page = next_page(&Tables::of(node), kind, &mut after).await.unwrap_or_default();
        if page.len() < PAGE_LEN {
            after.clear();
        }
        for (name, (key, pid)) in page {
            if !(pid.is_local() && node.is_alive(&pid)) && holds(&key) {
                let slot = Arc::clone(&slots).acquire_owned().await;
                let waking = wake(node.clone(), sender, kind.to_owned(), name, key);
                node.run(async move {
                    waking.await;
                    drop(slot);
                });
            }
        }
    }
}

/// Starts a sender, and removes the marker once another instance has committed. That instance has fenced the marker's writer, and
/// has written a marker of its own if it has no state.
async fn wake(node: Node, sender: Receiver, kind: String, name: String, key: String) {
    let Some(marker) = name.rsplit('/').next().and_then(|id| id.parse().ok()) else { return };
    match sender
        .ask(&node, (Namespace::Kind(kind.clone()), key.clone()), &Request::Wake { marker })
        .await
    {
        Ok(Response::Done) => _ = markers(&Tables::of(&node)).remove(&name).await,
        Err(RefError::Start(_)) if Tables::of(&node).has_rows() => {
            let tables = Tables::of(&node);
            if tables.convert(&StateKey { kind: kind.into(), key: key.into() }, None).await.is_ok()
            {
                let _ = markers(&tables).remove(&name).await;
            }
        }
        Err(error) if !node.is_leaving() => {
            let text =
                "an actor that may have undelivered messages cannot be started; this is retried";
            node.report_problem(Problem::error("SenderNotStarted", &kind, &error).described(text));
        }
        Ok(_) | Err(_) => {}
    }
}
