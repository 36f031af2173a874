//! Tells the host of a keyed owner whether its unit is idle. The host cannot wait for a round, so it looks at each sweep.

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::actor::cell::AnyCell;
use crate::drain::quiescence::{Members, Scope};
use crate::drain::work_tracking::Watch;
use crate::node::Node;

/// What is known about a unit between two looks.
#[derive(Default)]
pub(crate) struct IdleCheck {
    /// How many messages the owner had taken at the last look.
    owner_handled: Option<u64>,
    watch: Option<Arc<Watch>>,
    /// The wait for the members on other nodes.
    remote_wait: Option<JoinHandle<()>>,
    /// Whether that wait has ended between the last two looks.
    is_confirmed: bool,
}

impl IdleCheck {
    /// Whether the local members have work. They are not watched while the owner takes messages, since those keep it active.
    pub(crate) fn finds_work(&mut self, node: &Node, owner: &Arc<dyn AnyCell>) -> bool {
        self.is_confirmed = self.remote_wait.take_if(|wait| wait.is_finished()).is_some();
        let handled = owner.fill().handled;
        if self.owner_handled.replace(handled).is_some_and(|before| before != handled) {
            self.watch = None;
            return false;
        }

        let members = members_of(node, owner);
        let watch = self.watch.get_or_insert_with(|| Watch::new(Scope::Idle));
        watch.add(&members);
        watch.send_markers();
        node.has_casts_for(watch, &members, None)
            || members.iter().any(|cell| cell.core().is_busy())
            || watch.has_marks()
    }

    /// Whether the members on other nodes have just been found without work. If not, begins to wait for them.
    pub(crate) fn confirm(&mut self, node: &Node, owner: &Arc<dyn AnyCell>) -> bool {
        let Some(supervisor) = node.supervisor_of_unit(owner.core()) else { return true };
        let parents = node.with_descendants(vec![Arc::clone(&supervisor)]);
        if self.is_confirmed || parents.iter().all(|cell| node.hosts_below(cell.core()).is_empty())
        {
            return true;
        }

        let own = node.clone();
        let owner = Arc::clone(owner);
        let wait = async move {
            let list = || {
                if owner.core().is_exiting() {
                    return None;
                }
                Some(members_of(&own, &owner))
            };
            own.until_unit_quiet(supervisor.core(), Scope::Idle, &list, None).await;
        };
        self.remote_wait.get_or_insert_with(|| node.run(wait));
        false
    }
}

fn members_of(node: &Node, owner: &Arc<dyn AnyCell>) -> Members {
    let mut members = node.with_descendants(Vec::from_iter(node.supervisor_of_unit(owner.core())));
    members.push(Arc::clone(owner));
    members
}
