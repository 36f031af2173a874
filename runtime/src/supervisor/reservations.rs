//! Holds a [`Reservation`] for each address of a child while the supervisor runs that child or is going to start it.

use super::Supervisor;
use super::child::ChildSpec;
use super::child_record::ChildRecord;
use crate::identity::NodeId;
use crate::node::Node;
use crate::pid::AnyPid;
use crate::proto::supervision::{ChildKey, ChildStatus, Input, Request};
use crate::routing::reservation::{ChildAddress, Reservation};

/// The reservations that a supervisor has for one child.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    own: Vec<Reservation>,
    /// Those of the supervisors that have exited with the child's last instance. They are kept until it has restarted.
    inherited: Vec<Reservation>,
    /// Whether the supervisor that held the inherited reservations has given up, as opposed to being stopped.
    has_given_up: bool,
}

impl Reservations {
    /// Returns `None` for a child that has no address but its pid.
    pub(super) fn of(spec: &ChildSpec, node: &Node) -> Option<Box<Self>> {
        let own =
            Vec::from_iter(spec.addresses().map(|address| Reservation::new(node.clone(), address)));
        if own.is_empty() { None } else { Some(Box::new(Self { own, ..Self::default() })) }
    }
}

impl ChildRecord {
    pub(super) fn take_reservations(&mut self) -> impl Iterator<Item = Reservation> + use<> {
        self.reservations
            .take()
            .into_iter()
            .flat_map(|all| all.own.into_iter().chain(all.inherited))
    }

    /// Reserves the child's local name on the node of its next start. That lasts until the child runs on another.
    pub(super) fn reserve_name_on(&mut self, host: &NodeId, node: &Node, supervisor: &AnyPid) {
        let Some(name) = &self.spec.names.local else { return };
        let Some(all) = &mut self.reservations else { return };
        if host == node.name() || all.own.iter().any(|reservation| reservation.host() == Some(host))
        {
            return;
        }

        let address = ChildAddress::RemoteName { host: host.clone(), name: name.clone() };
        let mut reservation = Reservation::new(node.clone(), address);
        reservation.hold(supervisor);
        all.own.push(reservation);
    }

    pub(super) fn has_inherited_reservations(&self) -> bool {
        self.reservations.as_ref().is_some_and(|all| !all.inherited.is_empty())
    }
}

impl Supervisor {
    /// Keeps the addresses below an exited child reserved until that child has restarted. Call this before the state machine
    /// handles `input`.
    pub(super) fn collect_names_of_grandchildren(
        &mut self,
        child: Option<ChildKey>,
        input: &Input,
    ) {
        self.inherit_reservations(input);
        self.note_planned_stop(child, input);
    }

    /// Takes over the reservations of exited descendants, and drops those below a child that has restarted.
    fn inherit_reservations(&mut self, input: &Input) {
        if let Input::Started { key, .. } = input
            && let Some(record) = self.records.get_mut(key)
            && let Some(all) = &mut record.reservations
        {
            all.inherited = Vec::new();
        }

        for left in self.branch.take_left() {
            let key = if let Input::Started { key, pid } = input
                && *pid == left.child
            {
                Some(*key)
            } else {
                self.driver.state.children().by_pid(&left.child)
            };

            if let Some(record) = key.and_then(|key| self.records.get_mut(&key)) {
                let all = record.reservations.get_or_insert_default();
                all.inherited.extend(left.reservations);
                all.has_given_up = left.has_given_up;
            } else if !self.starts_in_progress.is_empty()
                && !matches!(input, Input::StartFailed { .. })
            {
                // The child's start may not have been reported yet.
                self.branch.add_left(left);
            }
        }
    }

    /// A branch that is stopped on purpose may be started again, so its casts keep their time even if it had given up.
    fn note_planned_stop(&mut self, child: Option<ChildKey>, input: &Input) {
        let Some(key) = child else { return };
        let Some(record) = self.records.get_mut(&key) else { return };
        let Some(all) = &mut record.reservations else { return };
        let Some(child) = self.driver.state.children().get(key) else { return };

        if matches!(input, Input::Requested(_, Request::Terminate(_)))
            || matches!(child.status, ChildStatus::Stopping { .. })
        {
            all.has_given_up = false;
        }
    }

    /// Updates all reservations. A supervisor that is exiting leaves them as they are, because it may be restarted.
    pub(super) fn update_all_reservations(&mut self, node: &Node) {
        if self.driver.state.is_shutting_down() {
            return;
        }

        let mut follows_standby = false;
        let addressed = self.records.iter().filter(|(_, record)| record.reservations.is_some());
        for key in Vec::from_iter(addressed.map(|(key, _)| *key)) {
            let runs_elsewhere = follows_standby || self.runs_elsewhere(key, node);
            self.set_reservations(key, runs_elsewhere, node);
            follows_standby = runs_elsewhere && self.driver.state.affects_all();
        }
    }

    /// Updates the reservations of a child. At the end of an operation, also updates those of its restart group.
    pub(super) fn update_addresses(&mut self, key: ChildKey, node: &Node) {
        if self.driver.state.is_shutting_down() {
            return;
        }

        if self.driver.state.affects_all() && !self.driver.state.is_busy(key) {
            self.update_all_reservations(node);
        } else if self.records.get(&key).is_some_and(|record| record.reservations.is_some()) {
            self.set_reservations(key, self.runs_elsewhere(key, node), node);
        }
    }

    /// Disposes of the reservations of a child that the supervisor forgets. A child that `start_child` has failed to add
    /// was never supervised, so its casts keep their time for the caller's next attempt.
    pub(super) fn cancel_reservations(&self, key: ChildKey, record: &mut ChildRecord) {
        if self.driver.state.is_shutting_down() {
            self.branch.leave(record.take_reservations());
        } else if record.has_started || record.spec.may_start_pending || key.0 <= self.initial_len {
            record.take_reservations().for_each(Reservation::cancel);
        }
    }

    /// Whether the child is a standby for an instance of another supervisor.
    fn runs_elsewhere(&self, key: ChildKey, node: &Node) -> bool {
        if !self.driver.state.children().get(key).is_some_and(|child| child.is_standby()) {
            return false;
        }

        let Some(record) = self.records.get(&key) else { return false };
        let Some(name) = record.spec.name_in_cluster() else { return false };
        node.registry().is_some_and(|names| names.owner(node, name).is_some())
    }

    fn set_reservations(&mut self, key: ChildKey, runs_elsewhere: bool, node: &Node) {
        let all = self.records.get_mut(&key).and_then(|record| record.reservations.as_deref_mut());
        let Some(Reservations { own, inherited, has_given_up }) = all else { return };
        let Some(child) = self.driver.state.children().get(key) else { return };

        let is_wanted = self.driver.state.is_wanted(key);
        if !is_wanted && *has_given_up {
            inherited.drain(..).for_each(Reservation::cancel);
        }

        if let Some(pid) = child.status.pid() {
            own.retain(|reservation| {
                reservation.host().is_none_or(|host| *host == pid.instance().node)
            });
        }

        let is_delayed = child.status.is_delayed();
        let is_restarting = is_delayed || !inherited.is_empty();
        for reservation in own.iter_mut().chain(inherited) {
            let is_needed = match reservation.address() {
                ChildAddress::LocalName(_) => child.status.pid().is_none_or(AnyPid::is_local),
                // A candidacy for the name serves as a reservation.
                ChildAddress::ClusterName(name) => {
                    let mut watched =
                        self.watched_names.get(&key).into_iter().chain(self.watched_names.values());
                    (is_restarting || reservation.is_held())
                        && !node.is_leaving()
                        && !watched.any(|watched| watched.name == *name)
                }
                ChildAddress::RemoteName { .. } | ChildAddress::Ref(_) | ChildAddress::Group(_) => {
                    true
                }
            };
            if is_wanted && !runs_elsewhere && is_needed {
                reservation.hold(self.reports.supervisor());
            } else {
                reservation.release();
            }
        }
    }
}
