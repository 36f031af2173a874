//! The driver of a node's [queue](super::queue), which tells receivers that they have messages. A wake-up may be lost or repeated.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use starlings_runtime::internal::durable::NodeForDurable;
use starlings_runtime::internal::hosting::Namespace;
use starlings_runtime::internal::ordered::OrdSet;
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{Node, NodeId, RefError};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::heads::HeadScan;
use super::inbox::Delivery;
use super::ledger::Address;
use super::queue::{Cause, Queue, WakeUp};
use super::receiver::{Receiver, is_lasting, report_undelivered};
use super::relay::Relay;
use super::route::Route;
use super::stored::{Channel, change_bytes, millis};
use super::wire::Request;
use crate::error::TableError;
use crate::service::Tables;
use crate::state::custody::may_have_other_store;
use crate::state::instance::Instance;

/// The slots of a node's queue if it has a database. A fan-out takes at most half of them for one host, so a caller's statement waits
/// behind 128 others.
const DATABASE_SLOTS_MAX: usize = 256;

/// The slots with the tables, which commit concurrent writes together, and so need more of them to reach their rate.
const TABLES_SLOTS_MAX: usize = 512;

/// An actor that the queue can wake.
#[derive(Clone)]
pub(super) struct Recipient {
    pub(super) address: Arc<Address>,
    pub(super) via: Via,
    /// The node of a keyed actor, if a sender has looked it up. A host that is lost but not yet down must not delay the others.
    pub(super) host: Option<NodeId>,
}

#[derive(Clone)]
pub(super) enum Via {
    /// A call to its address, which starts it if necessary.
    Call(Receiver),
    /// A singleton on this node, whose address may lack its scope.
    Instance(Weak<Instance>),
}

struct Driver {
    state: Mutex<DriverState>,
    /// Notified when the queue's deadline becomes earlier.
    earlier: Notify,
}

struct DriverState {
    queue: Queue,
    /// The deadline for which the timer's task waits, if that task runs.
    timer: Option<Instant>,
}

impl Recipient {
    pub(super) fn at(receiver: Receiver, address: Address) -> Self {
        Self { address: Arc::new(address), via: Via::Call(receiver), host: None }
    }

    /// Like [`Recipient::at`], for an actor that may run on any node.
    pub(super) fn located(node: &Node, receiver: Receiver, address: Address) -> Self {
        let host = match (&address.namespace, node.shards()) {
            (Namespace::Kind(kind), Some(shards)) => shards.node_of_key(node, kind, &address.key),
            _ => None,
        };
        Self { host, ..Self::at(receiver, address) }
    }

    pub(super) fn of(receiver: Receiver, channel: &Channel) -> Self {
        Self::at(receiver, receiver.address_of(&channel.receiver()))
    }
}

impl Tables {
    /// Changes the node's queue, and begins the wake-ups that it then allows. `change` gets the present time, and runs under a lock.
    pub(super) fn change_queue<T>(&self, change: impl FnOnce(&mut Queue, Instant) -> T) -> T {
        let (driver, now) = (self.queue_driver(), Instant::now());
        let mut state = driver.state.lock();
        let result = change(&mut state.queue, now);
        let wake_ups: Vec<_> = std::iter::from_fn(|| state.queue.take_next(now)).collect();

        let before = state.timer;
        state.timer = [before, state.queue.deadline()].into_iter().flatten().min();
        let is_earlier = state.timer != before;
        drop(state);

        if is_earlier && before.is_none() {
            self.node().run(self.clone().drive_timer());
        } else if is_earlier {
            driver.earlier.notify_one();
        }
        self.begin_wake_ups(wake_ups);
        result
    }

    /// Notes that the message with this key, which is the first of its channel, must wait for its retry.
    pub(super) fn pause_channel(&self, to: &Recipient, key: Vec<u8>, pause: Duration) {
        self.change_queue(|queue, now| queue.failing.pause(to, key, now + pause));
    }

    fn queue_driver(&self) -> Arc<Driver> {
        self.node().extension(|| {
            let slots_max =
                if self.database().is_some() { DATABASE_SLOTS_MAX } else { TABLES_SLOTS_MAX };
            let state = DriverState { queue: Queue::new(slots_max), timer: None };
            Driver { state: Mutex::new(state), earlier: Notify::new() }
        })
    }

    fn begin_wake_ups(&self, wake_ups: Vec<WakeUp>) {
        for wake_up in wake_ups {
            self.node().run(self.clone().drive_wake_up(wake_up));
        }
    }

    async fn drive_timer(self) {
        let driver = self.queue_driver();
        while !self.node().is_closing() {
            let deadline = {
                let mut state = driver.state.lock();
                state.timer = state.queue.deadline();
                state.timer
            };
            let Some(deadline) = deadline else { return };

            let _ = timeout_at(deadline, driver.earlier.notified()).await;
            self.change_queue(|_, _| ());
        }
    }

    async fn drive_wake_up(self, wake_up: WakeUp) {
        let answer_time = match &wake_up.to.via {
            Via::Call(receiver) => self.call_receiver(*receiver, &wake_up).await,
            Via::Instance(instance) => {
                if let Some(instance) = instance.upgrade() {
                    instance.on_woken(wake_up.channels.clone());
                }
                None
            }
        };
        self.change_queue(|queue, _| queue.on_finished(&wake_up, answer_time));
    }

    /// Returns how long the receiver took, if it has answered.
    async fn call_receiver(&self, receiver: Receiver, wake_up: &WakeUp) -> Option<Duration> {
        let (node, to, began) = (self.node(), &wake_up.to, Instant::now());
        let (channels, position) = (wake_up.channels.clone(), self.replica_position());
        let request = if wake_up.cause == Cause::Repaired {
            Request::ReadRepaired { channels, position }
        } else {
            Request::Read { channels, position }
        };
        if let Err(error) = receiver.ask(node, to.address.parts(), &request).await {
            if is_lasting(node, &error) {
                Box::pin(self.on_unreachable(wake_up, &error)).await;
            }
            return None;
        }
        let answer_time = began.elapsed();

        if may_have_other_store(node, &to.address.state_key()).await {
            let route = Route::Direct(receiver);
            let relay = Relay { tables: self.clone(), route, to: Address::clone(&to.address) };
            for channel in Box::pin(relay.run(&wake_up.channels)).await.unwrap_or_default() {
                self.change_queue(|queue, _| queue.on_announced(to, channel));
            }
        }
        Some(answer_time)
    }

    /// If a host cannot start the receiver, that counts as a failure of its messages, so that they are listed with the cause. The
    /// host also logs the cause, once for each message.
    async fn on_unreachable(&self, wake_up: &WakeUp, error: &RefError) {
        let why = error.to_string();
        let is_logged = match wake_up.cause {
            Cause::Announced | Cause::Repaired => matches!(error, RefError::Unavailable(_)),
            Cause::Found | Cause::Retry => self.fail_heads(wake_up, &why).await.unwrap_or(false),
        };

        let to = &wake_up.to.address;
        report_undelivered(self.node(), &to.actor, &to.state_key(), &why, is_logged);
    }

    /// Stores the error with the first message of each channel, if that is due. Returns whether any has failed for the first time.
    async fn fail_heads(&self, wake_up: &WakeUp, error: &str) -> Result<bool, TableError> {
        let channels: OrdSet<_> = wake_up.channels.iter().cloned().collect();
        let mut scan = HeadScan::of_channels(channels);
        let mut is_new = false;
        while let Some(heads) = self.next_heads(&mut scan).await? {
            let now = millis(self.node().platform().wall_clock());
            let mut changes = Vec::new();
            for head in heads {
                let Ok(Delivery { key, mut row }) = Delivery::if_due(&head, now) else { continue };
                is_new |= row.failure.is_none();
                row.on_failed(error, now);
                changes.push(row.update(key));
            }

            let largest = changes.iter().map(change_bytes).max().unwrap_or(1);
            for batch in changes.chunks(crate::VALUE_BYTES_MAX.div_ceil(largest)) {
                self.change_rows(batch).await?;
            }
        }
        Ok(is_new)
    }
}
