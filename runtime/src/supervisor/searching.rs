//! A child's search for a node with room. It gathers the facts for `proto::places`, and queues a child that must wait.
//!
//! A child tries a limited node unless it has a reason to think that the node is full. After a refusal it tries the next, and
//! when none is left, it waits for an offer. So a start that finds room needs no further message.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;

use super::child_record::ChildRecord;
use super::placement::{Placement, PlacementState, count_placed};
use super::places::{Offer, Places, Queued, Waker, Wish};
use super::reports::Report;
use super::{Supervisor, failures, streaks};
use crate::actor::context::Cx;
use crate::diagnostics::problems::Problem;
use crate::error::SpawnError;
use crate::hosting::handoff::Busy;
use crate::identity::NodeId;
use crate::node::Node;
use crate::proto::places::{Health, Host, Occasion, Shortlist, Ticket, shortlist};
use crate::proto::supervision::{ChildKey, Input};
use crate::reason::ExitReason;

/// The state of a child's search. It lasts until a start succeeds.
#[derive(Debug, Default)]
pub(super) struct Search {
    has_waited: bool,
    pub(super) queued: Option<Queued>,
    /// Keeps a keyed owner from being passivated while its child waits.
    busy: Option<Busy>,
    pub(super) offer: Option<Offer>,
    /// The nodes that have refused the child since it last waited.
    refused_by: Vec<NodeId>,
    /// Whether any node has refused it. Its start has then waited for a lost instance.
    pub(super) was_refused: bool,
    /// Whether the state machine has been asked to move the child, and no start has been reported since.
    pub(super) is_moving: bool,
}

impl Search {
    pub(super) const fn has_waited(&self) -> bool {
        self.has_waited
    }

    pub(super) fn note_failed_start(&mut self) {
        self.offer = None;
        self.refused_by.clear();
        self.is_moving = false;
    }
}

/// Where a child starts.
#[derive(Debug)]
pub(super) enum Destination {
    /// On the supervisor's node, without a placement.
    Unplaced,
    Node(NodeId),
    Queue(Wish),
}

/// Counts the children with a placement that the supervisors of a node have added.
#[derive(Default)]
struct Tickets(AtomicU64);

pub(super) fn next_ticket(node: &Node) -> Ticket {
    Ticket(node.extension(Tickets::default).0.fetch_add(1, Ordering::Relaxed))
}

/// Returns the limit that this node or a connected one has for a type.
fn limit_on(node: &Node, host: &NodeId, type_name: &str) -> Option<usize> {
    if host == node.name() {
        return node.types().limits.get(type_name).copied();
    }
    node.connected_peer(host)?.session()?.schemas.room.limits.get(type_name).copied()
}

/// One evaluation of a placement.
struct Look<'a> {
    node: &'a Node,
    places: &'a Arc<Places>,
    placement: &'a Placement,
    placements: &'a PlacementState,
    record: &'a ChildRecord,
    search: &'a Search,
    occasion: Occasion,
}

impl Look<'_> {
    /// Returns `None` if no node suits the placement. An error is a panic of the program's function.
    fn find(&self) -> Result<Option<Destination>, ExitReason> {
        let changes = self.places.changes();
        let wait = |hosts| Ok(Some(Destination::Queue(Wish { hosts, changes })));
        let Self { node, placement, placements, .. } = *self;
        let type_name = &*self.record.spec.type_name;
        let choose = |is_open: &dyn Fn(&NodeId) -> bool| {
            placement.find(node, type_name, placements, is_open)
        };

        let suitable = placement.suitable(node, type_name, placements);
        let mut hosts: Vec<Host> = suitable.into_iter().map(|name| self.host(name)).collect();
        let is_move = self.occasion == Occasion::Move;
        if !is_move && hosts.iter().all(Host::is_unrestricted) {
            return match choose(&|_| true)? {
                // The last node is gone. The queue is woken when another connects, so the child need not poll.
                None if hosts.is_empty() && self.search.has_waited() => wait(Vec::new()),
                found => Ok(found.map(Destination::Node)),
            };
        }

        // A function shows which nodes suit it only by choosing them.
        if let Placement::Choose(_) = placement {
            let chooses = |name: &NodeId| {
                choose(&|other| other == name).is_ok_and(|found| found.as_ref() == Some(name))
            };
            if hosts.iter().any(|host| chooses(&host.node)) {
                hosts.retain(|host| chooses(&host.node));
            } else {
                let Some(chosen) = choose(&|_| true)? else { return Ok(None) };
                hosts = vec![self.host(chosen)];
            }
        }

        match shortlist(&hosts, self.occasion) {
            Shortlist::Full(awaited) => {
                let left_out = hosts.iter().filter(|host| !awaited.contains(&host.node));
                if let Some(time) = left_out.filter_map(|host| self.recovers_at(host)).min() {
                    self.places.look_again_by(time);
                }
                wait(awaited)
            }
            Shortlist::Open(open) => {
                let chosen = choose(&|name| open.contains(name)).ok().flatten();
                let chosen =
                    chosen.filter(|name| open.contains(name)).or_else(|| open.first().cloned());
                Ok(chosen.map(Destination::Node))
            }
        }
    }

    fn host(&self, name: NodeId) -> Host {
        let Self { node, record, .. } = *self;
        let peer = node.own_or_connected_peer(&name);
        let lifecycle = peer.as_ref().map(|peer| &peer.lifecycle);
        let is_leaving = lifecycle.is_none_or(|lifecycle| lifecycle.has_announced_shutdown());
        let has_type_failed = failures::failed_at(node, &record.spec.type_name, &name).is_some();
        let has_child_failed = record.failed_on.contains(&name);
        let has_start_failed = record.setbacks.is_some();
        Host {
            is_full: self.is_full(&name),
            is_evacuated: record.spec.is_placed()
                && lifecycle.is_some_and(|lifecycle| lifecycle.evacuation().is_evacuated()),
            is_unfit: is_leaving || has_type_failed,
            is_hopeless: is_leaving || (has_type_failed && has_child_failed && has_start_failed),
            has_failed: has_child_failed && record.spec.avoids_failures(),
            health: self.health_of(&name).map_or(Health::Good, |(health, _)| health),
            is_tried: record
                .setbacks
                .as_ref()
                .is_some_and(|setbacks| setbacks.tried.contains(&name)),
            node: name,
        }
    }

    fn health_of(&self, host: &NodeId) -> Option<(Health, Instant)> {
        let spec = &self.record.spec;
        if !spec.avoids_failures() {
            return None;
        }
        streaks::health_of(self.node, &spec.type_name, host)
    }

    /// When a node that the child does not wait for may be worth trying, although nothing announces that.
    fn recovers_at(&self, host: &Host) -> Option<Instant> {
        if host.is_avoided() {
            return self.health_of(&host.node).map(|(_, improves_at)| improves_at);
        }
        // A child that has failed there itself would be stopped again and again for a move that fails.
        if self.record.failed_on.contains(&host.node) {
            return None;
        }
        failures::held_until(self.node, &self.record.spec.type_name, &host.node)
    }

    fn is_full(&self, host: &NodeId) -> bool {
        let type_name = &*self.record.spec.type_name;
        let Some(limit) = limit_on(self.node, host, type_name) else { return false };
        if let Some(offer) = &self.search.offer {
            return !offer.is_from(host);
        }

        // A running child is stopped only for a place that is kept for it.
        self.occasion == Occasion::Move
            || self.search.refused_by.contains(host)
            || self.places.is_awaited(type_name, host)
            || count_placed(self.node, type_name, host) >= limit
    }
}

impl Supervisor {
    /// Chooses the node on which to start a child.
    pub(super) fn choose_node(
        &mut self,
        key: ChildKey,
        cx: &Cx<Self>,
    ) -> Result<Destination, SpawnError> {
        let Some(record) = self.records.get(&key) else { return Ok(Destination::Unplaced) };
        let Some(placement) = &record.spec.placement else { return Ok(Destination::Unplaced) };

        // Attempts are spread over nodes even if none has a limit.
        let has_attempts = record.spec.attempts.is_some();
        let places =
            if has_attempts { Some(Places::of(cx.node())) } else { Places::find(cx.node()) };
        let found = if let Some(places) = places {
            // A branch that is restarted has run its initial children before.
            let has_run =
                record.has_started || (self.rules.is_restart && key.0 <= self.initial_len);
            let occasion = if has_run { Occasion::Restart } else { Occasion::FirstStart };
            self.look_for_room(key, &places, occasion, cx)
        } else {
            let found =
                placement.find(cx.node(), &record.spec.type_name, &self.placements, &|_| true);
            found.map(|target| target.map(Destination::Node))
        };

        let panic = match found {
            Ok(Some(destination)) => return Ok(destination),
            Ok(None) => None,
            Err(panic) => Some(panic),
        };
        let Some(record) = self.records.get_mut(&key) else { return Ok(Destination::Unplaced) };
        if panic.is_some() {
            record.setbacks.get_or_insert_default().panic = panic;
        }
        Err(SpawnError::NoPlace { name: record.spec.type_name.to_string() })
    }

    pub(super) fn look_for_room(
        &mut self,
        key: ChildKey,
        places: &Arc<Places>,
        occasion: Occasion,
        cx: &Cx<Self>,
    ) -> Result<Option<Destination>, ExitReason> {
        // The child may have to move again as soon as it has started.
        self.reports.set_wake_up_deferrable(false);

        let Some(record) = self.records.get_mut(&key) else { return Ok(None) };
        let mut search = record.search.take().unwrap_or_default();
        search.queued = None;
        let Some(placement) = &record.spec.placement else { return Ok(None) };

        let (node, placements) = (cx.node(), &self.placements);
        let found =
            Look { node, places, placement, placements, record, search: &search, occasion }.find();

        // An offer that the child will not use goes to the next child at once.
        let target =
            if let Ok(Some(Destination::Node(target))) = &found { Some(target) } else { None };
        search.offer.take_if(|offer| target.is_none_or(|target| !offer.is_from(target)));
        record.search = Some(search);
        found
    }

    /// Starts a child at its destination, or makes it wait.
    pub(super) fn go_to(&mut self, key: ChildKey, destination: Destination, cx: &Cx<Self>) {
        match destination {
            Destination::Unplaced => self.start_on_node(key, None, cx),
            Destination::Node(target) => {
                if let Some(offer) = self.search_mut(key).and_then(|search| search.offer.take()) {
                    offer.accept();
                }
                self.start_on_node(key, Some(target), cx);
            }
            Destination::Queue(wish) => self.reports.push(Report::NoRoom(key, wish)),
        }
    }

    /// Continues the search if a start has failed only because its node is full. Returns whether it has done so.
    pub(super) fn search_on(&mut self, key: ChildKey, error: &SpawnError, cx: &Cx<Self>) -> bool {
        let Some(record) = self.records.get_mut(&key) else { return false };
        let Some(host) = record.assignment.as_ref().map(|assignment| assignment.node.clone())
        else {
            return false;
        };
        if *error != SpawnError::Overloaded
            || limit_on(cx.node(), &host, &record.spec.type_name).is_none()
        {
            return false;
        }

        let search = record.search.get_or_insert_default();
        search.refused_by.push(host);
        search.was_refused = true;
        self.placements.release(key, &mut self.records);
        self.place_and_start(key, cx);
        true
    }

    /// Leaves a child pending, and puts it in the queue.
    pub(super) fn on_no_room(&mut self, key: ChildKey, wish: Wish, cx: &Cx<Self>) {
        self.handle_input(Input::NoRoom { key, stand_in: cx.node().unused_pid() }, cx);
        if !self.driver.state.lacks_place(key) {
            return;
        }

        // Full nodes are no problem, but an operator must know if the child can wait for ever.
        if wish.hosts.is_empty()
            && let Some(child) = self.id_of(key)
        {
            let what = "a supervised child is pending, because no suitable node takes children";
            let why = "the suitable nodes are evacuated or not connected";
            let problem = Problem::error("ChildPending", child, &why).described(what);
            cx.node().report_problem(problem.of(self.reports.supervisor()));
        }
        self.enter_queue(key, wish, cx);
        if let Some(search) = self.search_mut(key) {
            search.busy = search.busy.take().or_else(|| cx.cell().core().busy_as_member());
        }
    }

    pub(super) fn enter_queue(&mut self, key: ChildKey, wish: Wish, cx: &Cx<Self>) {
        let Some(record) = self.records.get_mut(&key) else { return };
        let places = Places::of(cx.node());
        let search = record.search.get_or_insert_default();
        search.refused_by.clear();
        search.is_moving = false;
        search.queued = None;
        search.has_waited = true;

        let waker = Waker { reports: self.reports.clone(), key };
        search.queued = Some(places.enter(&record.spec.type_name, record.ticket, wish, waker));
    }

    /// Lets a child from the queue look for a node again.
    pub(super) fn on_woken(&mut self, key: ChildKey, offer: Option<Offer>, cx: &Cx<Self>) {
        let lacks_place = self.driver.state.lacks_place(key);
        let Some(search) = self.search_mut(key) else { return };
        // The child has left the queue by itself since it was woken.
        if search.queued.take().is_none() {
            return;
        }

        search.offer = offer;
        if lacks_place {
            self.handle_input(Input::RoomAppeared { key }, cx);
        } else {
            self.move_if_evacuated(key, cx);
        }
    }

    pub(super) fn search_mut(&mut self, key: ChildKey) -> Option<&mut Search> {
        self.records.get_mut(&key)?.search.as_deref_mut()
    }
}
