//! Passes the [`Reservation`]s of an exiting supervisor to the supervisor above it, which may restart it.
//!
//! The two need not be parent and child: the supervisor of an actor's owned children exits and restarts with that actor.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::addresses::Addresses;
use super::reports::Reports;
use super::restart_group::RestartGroup;
use crate::node::Node;
use crate::ordered::OrdMap;
use crate::pid::AnyPid;
use crate::proto::supervision::ChildKey;
use crate::routing::reservation::{ChildAddress, Reservation};

/// A supervisor's place in the tree of its node. It is dropped after those of all supervisors below it.
#[derive(Debug)]
pub(super) struct Branch {
    node: Node,
    reports: Reports,
    /// Empty unless the supervisor is below an owner.
    pub(super) addresses: Addresses,
    /// The limited shutdown times of the children that an actor owns, wherever and whether they run.
    pub(super) shutdown_times: Mutex<OrdMap<ChildKey, Duration>>,
    /// When such a supervisor next restarts a child, unless it is starting one.
    pub(super) backoff_end: Mutex<Option<Instant>>,
    pub(super) restart_group: Mutex<RestartGroup>,
    above: Option<Above>,
    /// The reservations of exited supervisors below, until this supervisor takes them over.
    left: Mutex<Vec<Left>>,
    /// The reservations that this supervisor passes on when it exits.
    leaving: Mutex<Vec<Reservation>>,
    is_stopping: AtomicBool,
    has_given_up: AtomicBool,
    /// Whether the supervisor has ever had a child that may run on another node.
    has_placements: AtomicBool,
    /// Whether a supervisor of owned children has any.
    has_children: AtomicBool,
}

/// The nearest supervisor among the ancestors.
#[derive(Debug)]
struct Above {
    branch: Arc<Branch>,
    /// Its child on the path to the supervisor below.
    child: AnyPid,
}

/// The reservations of a supervisor that has exited with `child`, or is that child.
#[derive(Debug)]
pub(super) struct Left {
    pub(super) child: AnyPid,
    pub(super) reservations: Vec<Reservation>,
    pub(super) has_given_up: bool,
}

/// The branches of a node, by the serial of their supervisor.
#[derive(Default)]
struct Branches(Mutex<OrdMap<u64, Weak<Branch>>>);

impl Branch {
    pub(super) fn new(node: &Node, reports: Reports) -> Arc<Self> {
        let branches = node.extension(Branches::default);
        let branch = Arc::new(Self {
            node: node.clone(),
            above: branches.above(node, reports.supervisor().clone()),
            reports,
            addresses: Addresses::default(),
            shutdown_times: Mutex::default(),
            backoff_end: Mutex::default(),
            restart_group: Mutex::default(),
            left: Mutex::default(),
            leaving: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            has_given_up: AtomicBool::new(false),
            has_placements: AtomicBool::new(false),
            has_children: AtomicBool::new(false),
        });

        branches.0.lock().insert(branch.reports.supervisor().serial(), Arc::downgrade(&branch));
        branch
    }

    /// Returns the branch of a local supervisor.
    pub(super) fn of(node: &Node, supervisor: &AnyPid) -> Option<Arc<Self>> {
        if !supervisor.is_local() {
            return None;
        }

        let branches = node.find_extension::<Branches>()?;
        branches.0.lock().get(&supervisor.serial())?.upgrade()
    }

    /// Returns the branches of the local supervisors that an evacuation may concern.
    pub(super) fn all_with_placements(node: &Node) -> Vec<Arc<Self>> {
        let Some(branches) = node.find_extension::<Branches>() else { return Vec::new() };
        // A branch must not be dropped under the lock.
        let mut all = Vec::from_iter(branches.0.lock().values().filter_map(Weak::upgrade));
        all.retain(|branch| branch.has_placements.load(Ordering::SeqCst));
        all
    }

    pub(super) const fn reports(&self) -> &Reports {
        &self.reports
    }

    pub(super) fn note_placement(&self) {
        self.has_placements.store(true, Ordering::SeqCst);
    }

    pub(super) fn set_has_children(&self, has_children: bool) {
        self.has_children.store(has_children, Ordering::Relaxed);
    }

    pub(super) fn has_children(&self) -> bool {
        self.has_children.load(Ordering::Relaxed)
    }

    pub(super) fn take_left(&self) -> Vec<Left> {
        std::mem::take(&mut self.left.lock())
    }

    pub(super) fn add_left(&self, left: Left) {
        self.left.lock().push(left);
    }

    pub(super) fn leave(&self, reservations: impl Iterator<Item = Reservation>) {
        self.leaving.lock().extend(reservations);
    }

    pub(super) fn note_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Whether this supervisor, or one above it, has begun to stop its children.
    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
            || self.above.as_ref().is_some_and(|above| above.branch.is_stopping())
    }

    pub(super) fn note_given_up(&self) {
        self.has_given_up.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_given_up(&self) -> bool {
        self.has_given_up.load(Ordering::Relaxed)
    }

    /// The supervisor above, if its child exits together with this supervisor.
    fn heir(&self) -> Option<&Above> {
        let above = self.above.as_ref()?;
        let exits_together = above.child == *self.reports.supervisor()
            || self.node.cell_of(&above.child).is_none_or(|cell| cell.core().is_exiting());
        if exits_together { Some(above) } else { None }
    }
}

impl Branches {
    fn above(&self, node: &Node, mut child: AnyPid) -> Option<Above> {
        loop {
            let parent = node.cell_of(&child)?.core().parent()?.clone();
            if !parent.is_local() {
                return None;
            }

            let branch = self.0.lock().get(&parent.serial()).and_then(Weak::upgrade);
            if let Some(branch) = branch {
                return Some(Above { branch, child });
            }
            child = parent;
        }
    }
}

impl Drop for Branch {
    fn drop(&mut self) {
        if let Some(branches) = self.node.find_extension::<Branches>() {
            branches.0.lock().remove(&self.reports.supervisor().serial());
        }

        let mut reservations = std::mem::take(self.leaving.get_mut());
        reservations.extend(self.take_left().into_iter().flat_map(|left| left.reservations));
        if reservations.is_empty() {
            return;
        }

        if let Some(Above { branch, child }) = self.heir() {
            // A cluster name is reserved under the pid of its supervisor, so the heir must reserve it again.
            for reservation in &mut reservations {
                if is_singleton(reservation) {
                    reservation.release();
                }
            }
            let has_given_up = self.has_given_up();
            return branch.add_left(Left { child: child.clone(), reservations, has_given_up });
        }

        // A program may stop the supervisor of a singleton in order to start it on another node.
        if !self.has_given_up() {
            reservations.retain(|reservation| !is_singleton(reservation));
        }
        for reservation in reservations {
            reservation.cancel();
        }
    }
}

fn is_singleton(reservation: &Reservation) -> bool {
    matches!(reservation.address(), ChildAddress::ClusterName(_))
}
