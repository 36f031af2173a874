//! Passes the messages that a replaced instance has not begun to its successor.
//!
//! Calls are answered with `NoProc`, so that their callers turn to the successor. Casts are parked on the node. An
//! instance that starts there under the same name or key inherits them, and handles them before its own mailbox.
//! Meanwhile a task looks for the successor, which starts the actor of a key, and sends the casts if they are still
//! parked when it has found one.
//!
//! After a partition, the instance that is found may be stale, and would exit with most of the casts still on their way.
//! So it gets one cast, which makes it check its state, and the rest are sent once an instance has taken the state over.
//!
//! Invariant: a cast is parked, or with one instance, or counted as undeliverable.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use crate::actor::Actor;
use crate::error::CallError;
use crate::life::cell::{ActorCell, type_name};
use crate::life::gate::Gate;
use crate::life::handoff::Handoff;
use crate::message::mailbox::Item;
use crate::node::Node;
use crate::panics::discard;
use crate::pid::{AnyPid, Pid};
use crate::plain::Plain;

/// How long the casts of a replaced instance wait for a successor. Then they are dropped, counted and logged. 30 s: as
/// long as a message waits for a key that moves.
const FORWARD_WAIT_MAX: Duration = Duration::from_secs(30);

/// Time between two searches for the successor.
const SEARCH_PAUSE: Duration = Duration::from_millis(20);

/// Casts that an instance has accepted and not begun, oldest first.
pub(crate) struct Casts<M> {
    pub(crate) items: VecDeque<Item<M>>,
    /// When they are dropped if no successor has started.
    pub(crate) until: Instant,
}

/// The [`Casts`] that wait on one node.
#[derive(Default)]
struct Parked(Mutex<BTreeMap<Origin, Box<dyn Any + Send>>>);

/// The instance that has left some casts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    /// Empty for an actor with a cluster name.
    kind: Arc<str>,
    /// The key, or the cluster name.
    name: Arc<str>,
    serial: u64,
}

impl Parked {
    /// Takes up to `count` of the oldest casts that an instance has left.
    fn take<M: 'static>(&self, origin: &Origin, count: usize) -> VecDeque<Item<M>> {
        let mut parked = self.0.lock();
        let casts = parked.get_mut(origin).and_then(|casts| casts.downcast_mut::<Casts<M>>());
        let Some(Casts { items, .. }) = casts else { return VecDeque::new() };
        let taken = items.drain(..count.min(items.len())).collect();
        if items.is_empty() {
            parked.remove(origin);
        }
        taken
    }
}

impl Node {
    /// How many replaced instances have left casts on this node that no successor has yet.
    #[doc(hidden)]
    #[must_use]
    pub fn count_parked_casts(&self) -> usize {
        self.find_extension::<Parked>().map_or(0, |parked| parked.0.lock().len())
    }
}

/// Until when casts that are left at this moment wait for a successor.
pub(super) fn deadline() -> Instant {
    Instant::now() + FORWARD_WAIT_MAX
}

/// Closes the mailbox of an instance that exits. Answers the calls among `taken` and in the mailbox, and parks the casts.
pub(super) fn leave<A: Actor>(
    node: &Node,
    cell: &ActorCell<A>,
    handoff: &Handoff,
    taken: Casts<A::Message>,
    gate: Option<Arc<dyn Gate>>,
) {
    let Casts { items: mut all, until } = taken;
    cell.mailbox.close_with(|mut queue| all.extend(std::iter::from_fn(|| queue.pop_front())));
    let mut items = VecDeque::new();
    let mut calls = Vec::new();
    for item in all {
        match item.message().map(A::is_call) {
            Some(false) => items.push_back(item),
            Some(true) => calls.extend(item.into_message()),
            None => discard(item),
        }
    }
    if let Some((kind, name)) = handoff.name().filter(|_| !items.is_empty()) {
        let origin = Origin { kind, name, serial: cell.core().pid().serial() };
        let parked = node.extension(Parked::default);
        parked.0.lock().insert(origin.clone(), Box::new(Casts { items, until }));
        node.run(forward::<A>(node.clone(), parked, origin, until, gate));
    }
    for call in calls {
        cell.refuse(call, CallError::NoProc);
    }
}

/// Takes the casts that are parked for an instance that is about to start.
pub(crate) fn inherit<M: 'static>(node: &Node, handoff: &Handoff) -> Option<Casts<M>> {
    let parked = node.find_extension::<Parked>()?;
    let (kind, name) = handoff.name()?;
    let first = Origin { kind, name, serial: 0 };
    let last = Origin { serial: u64::MAX, ..first.clone() };
    let mut parked = parked.0.lock();
    let found = parked.extract_if(first..=last, |_, casts| casts.is::<Casts<M>>());
    found.filter_map(|(_, casts)| Some(*casts.downcast::<Casts<M>>().ok()?)).reduce(
        |mut all, mut later| {
            all.items.append(&mut later.items);
            Casts { until: later.until, ..all }
        },
    )
}

/// Sends parked casts to the successor, unless an instance on this node inherits them first.
async fn forward<A: Actor>(
    node: Node,
    parked: Arc<Parked>,
    origin: Origin,
    until: Instant,
    gate: Option<Arc<dyn Gate>>,
) {
    let mut successor = None;
    let mut lost = 0;
    while parked.0.lock().contains_key(&origin) && Instant::now() < until {
        if let Ok(Some(pid)) = timeout_at(until, find_successor::<A>(&node, &origin)).await {
            let is_new = successor.replace(pid.clone()).is_none_or(|last| last != pid);
            if !gate.as_ref().is_some_and(|gate| gate.is_owned_by_other(&pid)) {
                break;
            }
            if is_new {
                lost += send_all(&node.pid::<A>(&pid), parked.take(&origin, 1)).await;
            }
        }
        sleep(SEARCH_PAUSE).await;
    }
    let rest = parked.take(&origin, usize::MAX);
    lost += match successor {
        Some(pid) => send_all(&node.pid::<A>(&pid), rest).await,
        None => rest.len(),
    };
    if lost > 0 {
        (0..lost).for_each(|_| node.counters().note_undeliverable());
        let (kind, name) = (Plain(&origin.kind), Plain(&origin.name));
        tracing::warn!(node = %node.name(), %kind, %name, lost,
            "dropped the casts queued for a replaced actor instance: no new instance accepted them in time");
    }
}

async fn find_successor<A: Actor>(node: &Node, origin: &Origin) -> Option<AnyPid> {
    let registry = node.registry()?;
    let found = if origin.kind.is_empty() {
        registry.owner(node, &origin.name)
    } else {
        registry.find_keyed(node, &origin.kind, type_name::<A>(), &origin.name).await
    };
    // The replaced instance is found until its exit has been reported.
    found.filter(|pid| !pid.is_local() || (pid.serial() != origin.serial && node.is_alive(pid)))
}

/// Returns how many of the casts were not accepted.
async fn send_all<A: Actor>(successor: &Pid<A>, casts: VecDeque<Item<A::Message>>) -> usize {
    let until = deadline();
    let mut lost = 0;
    for message in casts.into_iter().filter_map(Item::into_message) {
        let sent = timeout_at(until, successor.cast_wait(message)).await;
        lost += usize::from(!matches!(sent, Ok(Ok(()))));
    }
    lost
}
