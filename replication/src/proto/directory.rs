//! Which node runs which services, in which versions.
//!
//! Each node publishes its own list as facts. Scopes of groups and names can be opened and closed during a session, so
//! the list is the first thing that a session carries rather than part of its handshake.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{AnyPid, NodeInstance};

use super::facts::{Changed, Facts, TooManyFacts};
use super::{Input, Machine, Output};

/// A service has started or ceased to be shared between this node and another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The local name of the service.
    pub service: String,
    /// Any pid of the other node.
    pub home: AnyPid,
    /// The version of the service on the other node, or `None` if the two nodes have ceased to share it.
    pub version: Option<u32>,
}

/// The services of all connected nodes.
#[derive(Debug)]
pub struct Directory {
    facts: Facts<String, u32>,
    /// For each service, the other nodes that run it.
    shared: OrdMap<String, OrdMap<NodeInstance, (AnyPid, u32)>>,
}

impl Directory {
    /// Creates the directory of a node without services. `me` is any pid of that node.
    #[must_use]
    pub fn new(me: AnyPid) -> Self {
        Self { facts: Facts::new(me), shared: OrdMap::new() }
    }

    /// Records that this node runs a service.
    ///
    /// # Errors
    /// [`TooManyFacts`]; nothing has changed.
    pub fn open(
        &mut self,
        service: &str,
        version: u32,
        outbox: &mut Vec<Output<Event>>,
    ) -> Result<(), TooManyFacts> {
        if self.facts.put(service.to_owned(), Some(version))? {
            self.report(service, Some, outbox);
        }
        Ok(())
    }

    /// Records that this node has stopped a service.
    pub fn close(&mut self, service: &str, outbox: &mut Vec<Output<Event>>) {
        if self.facts.put(service.to_owned(), None) == Ok(true) {
            self.report(service, |_| None, outbox);
        }
    }

    /// Whether this node runs a service.
    #[must_use]
    pub fn is_open(&self, service: &str) -> bool {
        self.facts.own().get(&service.to_owned()).is_some()
    }

    /// Whether all connected nodes have acknowledged this node's list of services. If so, this node also knows the
    /// services that they ran when they received the list.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.facts.own().lacking().all(|(_, count)| count == 0)
    }

    /// The connected nodes that run a service.
    #[must_use]
    pub fn nodes_of(&self, service: &str) -> Vec<NodeInstance> {
        self.shared.get(service).into_iter().flat_map(OrdMap::keys).cloned().collect()
    }

    fn report(
        &self,
        service: &str,
        version: impl Fn(u32) -> Option<u32>,
        outbox: &mut Vec<Output<Event>>,
    ) {
        for (home, theirs) in self.shared.get(service).into_iter().flat_map(OrdMap::values) {
            let service = service.to_owned();
            let home = home.clone();
            let version = version(*theirs);
            outbox.push(Output::Event(Event { service, home, version }));
        }
    }

    fn on_changed(&mut self, changed: Changed<String, u32>, outbox: &mut Vec<Output<Event>>) {
        let Changed { home, key: service, value: version } = changed;
        let same = service.clone()..=service.clone();
        if home.is_gone() && self.facts.keys_of(home.instance(), same).next().is_some() {
            // The service is being removed from an earlier copy of the node's facts, but the current copy has it.
            return;
        }
        let home = home.pid(0);
        let nodes = self.shared.entry(service.clone()).or_default();
        let before = match version {
            Some(version) => nodes.insert(home.instance().clone(), (home.clone(), version)),
            None => nodes.remove(home.instance()),
        };
        if nodes.is_empty() {
            self.shared.remove(&service);
        }
        // The services of a lost node were already reported as down when the node was lost.
        let is_news = version.is_some() || before.is_some();
        if is_news && self.is_open(&service) {
            outbox.push(Output::Event(Event { service, home, version }));
        }
    }

    fn on_down(&mut self, peer: &NodeInstance, outbox: &mut Vec<Output<Event>>) {
        let mut lost = Vec::new();
        self.shared.retain(|service, nodes| {
            lost.extend(nodes.remove(peer).map(|(home, _)| (service.clone(), home)));
            !nodes.is_empty()
        });
        for (service, home) in lost {
            if self.is_open(&service) {
                outbox.push(Output::Event(Event { service, home, version: None }));
            }
        }
    }
}

impl Machine for Directory {
    type Event = Event;

    fn handle(&mut self, now: Duration, input: Input<'_>, outbox: &mut Vec<Output<Event>>) {
        match &input {
            Input::Down(peer) => self.on_down(peer, outbox),
            // An earlier incarnation may still be connected.
            Input::Up { home, .. } => {
                let incarnations = self.facts.incarnations_of(home.node());
                for instance in incarnations.iter().filter(|instance| *instance <= home.instance())
                {
                    self.on_down(instance, outbox);
                }
            }
            Input::Received { .. }
            | Input::Refused(_)
            | Input::Ended(_)
            | Input::Leaving
            | Input::Elapsed => {}
        }
        let changes = self.facts.changes(now, &input, outbox);
        // Acknowledge at once, because whoever opened the service is waiting for it. Services are rarely opened.
        if let Input::Received { from, .. } = &input
            && !changes.is_empty()
        {
            self.facts.acknowledge(now, from);
        }
        for changed in changes {
            self.on_changed(changed, outbox);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.facts.deadline()
    }

    fn lacks(&self, peer: &NodeInstance) -> bool {
        self.facts.lacks(peer)
    }
}

#[cfg(test)]
mod tests {
    use starlings_runtime::Incarnation;

    use super::*;
    use crate::proto::batch::{self, Batch, Need, encode, put_bytes, put_number};
    use crate::proto::feed::{CHANGES, Span};

    fn home(node: &str) -> AnyPid {
        let node = node.parse().unwrap();
        AnyPid::unbound(NodeInstance { node, incarnation: Incarnation(1) }, 0)
    }

    /// Delivers changes from `b@h`, runs any work that is then due, and returns the resulting events.
    fn receive(directory: &mut Directory, span: Span, services: &[&str]) -> Vec<(String, bool)> {
        let mut body = Vec::new();
        put_bytes(&mut body, &encode(&span));
        for service in services {
            put_bytes(&mut body, &encode(service));
            put_number(&mut body, 2);
            put_number(&mut body, 1);
        }
        let mut batch = Batch::default();
        batch.push(CHANGES, Need::Required, &body);
        let bytes = batch.into_bytes();
        let home = home("b@h");
        let mut outbox = Vec::new();
        let message = batch::read(&bytes).unwrap()[0];
        let received = Input::Received { from: home.instance(), message };
        directory.handle(Duration::ZERO, received, &mut outbox);
        directory.handle(Duration::ZERO, Input::Elapsed, &mut outbox);
        let events = outbox.into_iter().filter_map(|output| output.event::<()>().ok());
        events.map(|event| (event.service, event.version.is_some())).collect()
    }

    #[test]
    fn services_are_shared_where_both_nodes_run_them() {
        let mut directory = Directory::new(home("a@h"));
        let mut outbox = Vec::new();
        directory.handle(Duration::ZERO, Input::Up { home: home("b@h"), version: 1 }, &mut outbox);
        directory.open("one", 1, &mut outbox).unwrap();
        let span = Span { from: 0, to: 2, last: 2, floor: 0 };
        let events = receive(&mut directory, span, &["one", "other"]);
        assert_eq!(events, [("one".to_owned(), true)]);
        outbox.clear();
        directory.open("other", 1, &mut outbox).unwrap();
        directory.close("one", &mut outbox);
        let events = outbox.drain(..).filter_map(|output| output.event::<()>().ok());
        let events: Vec<_> = events.map(|event| (event.service, event.version)).collect();
        assert_eq!(events, [("other".to_owned(), Some(1)), ("one".to_owned(), None)]);
        directory.handle(Duration::ZERO, Input::Down(home("b@h").instance()), &mut outbox);
        assert_eq!((outbox.len(), directory.nodes_of("other")), (1, vec![]));
    }

    /// Sequence: a node stops a service, and forgets the removal before the other node has learned of it.
    #[test]
    fn a_service_whose_removal_was_missed_is_gone() {
        let mut directory = Directory::new(home("a@h"));
        let mut outbox = Vec::new();
        directory.handle(Duration::ZERO, Input::Up { home: home("b@h"), version: 1 }, &mut outbox);
        ["one", "other"].iter().for_each(|it| directory.open(it, 1, &mut outbox).unwrap());
        receive(&mut directory, Span { from: 0, to: 2, last: 2, floor: 0 }, &["one", "other"]);
        let later = Span { from: 0, to: 9, last: 9, floor: 5 };
        let events = receive(&mut directory, later, &["other"]);
        assert_eq!(events, [("other".to_owned(), true), ("one".to_owned(), false)]);
        assert_eq!((directory.nodes_of("one").len(), directory.nodes_of("other").len()), (0, 1));
    }
}
