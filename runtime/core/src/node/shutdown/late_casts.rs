//! The casts that other nodes keep sending to a node that drains.
//!
//! They are accepted for as long as possible, because the work in progress may need them. Each actor shuts its mailbox when it
//! is next to stop, and first handles what that holds. A later cast through a `Ref` is [returned](crate::routing::returns), and
//! waits on its sender's node for a successor. A later cast to the pid is counted as lost, as for any actor that has exited.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use crate::actor::cell::AnyCell;
use crate::actor::events::Info;
use crate::diagnostics::activity::Activity;
use crate::drain::DrainMarker;
use crate::node::Node;
use crate::proto::stop::Schedule;
use crate::routing::first::first;

impl Node {
    /// Shuts the mailbox of an actor that is about to stop, if this node has drained. If messages are queued, the result waits
    /// until they are handled or the drain time is over.
    pub(crate) fn empty_mailbox(
        &self,
        cell: &Arc<dyn AnyCell>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let has_drained = self.is_draining() && self.is_closing();
        if !has_drained || cell.activity().is_none_or(Activity::is_built_in) {
            return None;
        }

        cell.core().note_closing();
        Arc::clone(cell).into_record()?.mailbox().shut();
        if cell.fill().len == 0 {
            return None;
        }

        let (marker, reached) = oneshot::channel();
        cell.push_info(Info::new(DrainMarker::Last { _waiter: Arc::new(marker) }));

        let node = self.clone();
        Some(async move {
            let is_late = || node.instant_of(Schedule::end_of_work);
            first(async { _ = reached.await }, node.state_waiters().until_due(is_late)).await;
        })
    }

    /// Awaits the last work of a drain. Steady casts into a pipeline would keep that from ending, so from the end of admission,
    /// those that come through a `Ref` are returned.
    pub(super) async fn returning_late_casts(&self, work: impl Future<Output = ()>) {
        let begin_returning = async {
            self.state_waiters().until_due(|| self.instant_of(Schedule::end_of_admission)).await;
            self.0.progress.returns_casts.store(true, Ordering::Release);
            pending::<()>().await;
        };
        first(work, begin_returning).await;
    }

    /// Whether an actor accepts the casts that other nodes send through a `Ref`.
    #[inline]
    pub(crate) fn accepts_routed_casts(&self, cell: &Arc<dyn AnyCell>) -> bool {
        !self.0.progress.returns_casts.load(Ordering::Acquire) || self.is_exempt_from_drain(cell)
    }
}
