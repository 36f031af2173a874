//! Keeps a peer from using what it has learned about a local name or a child, after the actor has exited or lost that name.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::node::Node;
use crate::ordered::OrdSet;
use crate::pid::AnyPid;
use crate::remote::carrier::LaneKey;
use crate::remote::peer::Peer;
use crate::remote::reserved_names::NameChange;
use crate::remote::wire::Header;

/// The number of counters in [`LocatedExits`].
const EXIT_COUNTERS_LEN: usize = 1024;

/// Counts the exits that peers have reported, by the actors' serials. Actors share the counters, so the memory is fixed, and a
/// collision costs only another lookup.
#[derive(Debug)]
pub(crate) struct LocatedExits(Vec<AtomicU64>);

/// The running actors that this node has named to its peers.
#[derive(Default)]
struct Located(Mutex<OrdSet<AnyPid>>);

impl LocatedExits {
    pub(crate) fn of(node: &Node) -> Arc<Self> {
        node.extension(|| Self((0..EXIT_COUNTERS_LEN).map(|_| AtomicU64::new(0)).collect()))
    }

    pub(crate) fn note(&self, serial: u64) {
        if let Some(counter) = self.counter(serial) {
            counter.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// A number that rises when this actor may have exited.
    pub(crate) fn version(&self, pid: &AnyPid) -> u64 {
        self.counter(pid.serial()).map_or(0, |counter| counter.load(Ordering::Acquire))
    }

    fn counter(&self, serial: u64) -> Option<&AtomicU64> {
        self.0.get(usize::try_from(serial % EXIT_COUNTERS_LEN as u64).ok()?)
    }
}

/// The lookups between this node and one peer.
#[derive(Debug, Default)]
pub(crate) struct NameLookups {
    /// Whether the peer has sent [`Header::Locate`].
    has_asked: AtomicBool,
    /// How many names the peer has reported as unregistered.
    unregistered_count: AtomicU64,
}

impl NameLookups {
    pub(crate) fn note_asked(&self) {
        self.has_asked.store(true, Ordering::SeqCst);
    }

    pub(crate) fn note_unregistered(&self) {
        self.unregistered_count.fetch_add(1, Ordering::AcqRel);
    }
}

impl Peer {
    /// A number that rises when one of the peer's names may have left a running actor. Notices are lost between sessions.
    pub(crate) fn names_version(&self) -> u64 {
        self.session_number() + self.name_lookups.unregistered_count.load(Ordering::Acquire)
    }
}

impl Node {
    pub(crate) fn announce_unregistered(&self, name: &str) {
        self.announce_to_askers(name, NameChange::Unregistered);
    }

    /// Tells the peers when an actor exits that one of them has located.
    pub(crate) fn announce_exit_of(&self, pid: &AnyPid) {
        let located = self.extension(Located::default);
        if !located.0.lock().insert(pid.clone()) {
            return;
        }

        let exit = self.monitor(pid);
        let node = self.clone();
        self.run(async move {
            let pid = exit.await.pid;
            located.0.lock().remove(&pid);
            node.announce_to_askers("", NameChange::Exited { serial: pid.serial() });
        });
    }

    fn announce_to_askers(&self, name: &str, change: NameChange) {
        for peer in self.connected_peers() {
            if peer.name_lookups.has_asked.load(Ordering::SeqCst) {
                let notice = Header::ChildName { name: name.to_owned(), change };
                peer.send_notice(LaneKey::RETURNS, &notice);
            }
        }
    }
}
