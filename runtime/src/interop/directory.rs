//! Translates between a node's `ActorRef`s and addresses, so that an `ActorRef` in a message can travel as a `Ref`.
//!
//! An address has one relay on each node, so ractor code can compare those that it receives.
//!
//! It arrives as a relay even on its own node, because drains and passivation do not see messages to `myself`. Only direct
//! fields are converted: the attribute sees no others, and ractor's own serialization needs its feature `cluster`, which is
//! not additive.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use ractor::{ActorId, ActorRef, ActorStatus, Message};

use crate::node::Node;
use crate::routing::reference::{Ref, Referable};

/// How many exited actors of one type keep their entries. An actor often sends `myself` and stops, before a relay has looked
/// at its message. An entry keeps about 5 KB, and a message with an actor that has no entry becomes a dead letter.
const EXITED_MAX: usize = 1024;

/// The actors on one node that take the messages `M` for hosts of the type `A`.
pub(super) struct Directory<A: Referable, M>(Mutex<Entries<A, M>>);

struct Entries<A: Referable, M> {
    addresses: HashMap<ActorId, Ref<A>>,
    relays: HashMap<Ref<A>, KnownRelay<M>>,
    /// The running ractor actors, by the pids of their hosts.
    guests: HashMap<Ref<A>, ActorRef<M>>,
    /// The oldest comes first.
    exited: VecDeque<ActorId>,
}

struct KnownRelay<M> {
    actor: ActorRef<M>,
    /// Whether its pid has exited, so that a new relay would be of no use.
    is_final: bool,
}

/// Keeps an actor in the directory until it is dropped.
pub(super) struct Entry {
    directory: Arc<dyn AnyDirectory>,
    id: ActorId,
    /// Whether the actor stays among the exited ones afterwards.
    pub(super) is_remembered: bool,
}

trait AnyDirectory: Send + Sync {
    fn on_exited(&self, id: ActorId, is_remembered: bool);
}

/// A relay, and its entry if it is new.
pub(super) struct Found<M> {
    pub(super) actor: ActorRef<M>,
    pub(super) entry: Option<Entry>,
}

impl<A: Referable, M: Message> Directory<A, M> {
    pub(super) fn of(node: &Node) -> Arc<Self> {
        node.extension(|| {
            Self(Mutex::new(Entries {
                addresses: HashMap::new(),
                relays: HashMap::new(),
                guests: HashMap::new(),
                exited: VecDeque::new(),
            }))
        })
    }

    pub(super) fn address_of(&self, actor: &ActorRef<M>) -> Option<Ref<A>> {
        self.0.lock().addresses.get(&actor.get_id()).cloned()
    }

    pub(super) fn relay_to(&self, address: &Ref<A>) -> Option<ActorRef<M>> {
        self.0.lock().relay_to(address)
    }

    pub(super) fn guest_at(&self, address: &Ref<A>) -> Option<ActorRef<M>> {
        self.0.lock().guests.get(address).cloned()
    }

    pub(super) fn add_guest(self: Arc<Self>, address: Ref<A>, actor: &ActorRef<M>) -> Entry {
        self.0.lock().guests.insert(address.clone(), actor.clone());
        self.add_owner(address, actor)
    }

    /// Adds an actor that stands for a pid, but is not the relay that the users of that address share.
    pub(super) fn add_owner(self: Arc<Self>, address: Ref<A>, actor: &ActorRef<M>) -> Entry {
        self.0.lock().addresses.insert(actor.get_id(), address);
        Entry { directory: self, id: actor.get_id(), is_remembered: true }
    }

    /// Adds a relay. One without a name gives way to a relay that another task has added meanwhile.
    pub(super) fn add_relay(self: Arc<Self>, address: &Ref<A>, actor: &ActorRef<M>) -> Found<M> {
        let mut entries = self.0.lock();
        match entries.relay_to(address) {
            Some(known) if actor.get_name().is_none() => {
                return Found { actor: known, entry: None };
            }
            Some(_) => {}
            None => {
                let relay = KnownRelay { actor: actor.clone(), is_final: false };
                entries.relays.insert(address.clone(), relay);
            }
        }
        entries.addresses.insert(actor.get_id(), address.clone());
        drop(entries);

        let entry = Entry { directory: self, id: actor.get_id(), is_remembered: false };
        Found { actor: actor.clone(), entry: Some(entry) }
    }

    /// Records that the pid at this address has exited.
    pub(super) fn note_final(&self, address: &Ref<A>) {
        if let Some(relay) = self.0.lock().relays.get_mut(address) {
            relay.is_final = true;
        }
    }
}

impl<A: Referable, M: Message> AnyDirectory for Directory<A, M> {
    fn on_exited(&self, id: ActorId, is_remembered: bool) {
        let mut entries = self.0.lock();
        entries.remove_guest(id);
        if !is_remembered {
            return entries.remove(id);
        }

        entries.exited.push_back(id);
        if entries.exited.len() > EXITED_MAX
            && let Some(oldest) = entries.exited.pop_front()
        {
            entries.remove(oldest);
        }
    }
}

impl<A: Referable, M: Message> Entries<A, M> {
    fn relay_to(&self, address: &Ref<A>) -> Option<ActorRef<M>> {
        let relay = self.relays.get(address)?;
        let is_open = relay.actor.get_status() < ActorStatus::Draining;
        if is_open || relay.is_final { Some(relay.actor.clone()) } else { None }
    }

    fn remove_guest(&mut self, id: ActorId) {
        if let Some(address) = self.addresses.get(&id)
            && self.guests.get(address).is_some_and(|guest| guest.get_id() == id)
        {
            self.guests.remove(address);
        }
    }

    fn remove(&mut self, id: ActorId) {
        let Some(address) = self.addresses.remove(&id) else { return };
        if self.relays.get(&address).is_some_and(|relay| relay.actor.get_id() == id) {
            self.relays.remove(&address);
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.directory.on_exited(self.id, self.is_remembered);
    }
}
