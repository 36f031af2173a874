//! The state machine of this crate, for the fuzz targets.

use std::time::Duration;

use starlings_replication::internal::proto::{Machine, Output};
use starlings_runtime::NodeInstance;

use crate::proto::state::{Now, Outbox, Put, State};

/// A replica of a cache, with the commands that the targets give it.
pub trait Replica: Machine {
    /// Writes the value `v`.
    fn write(
        &mut self,
        at: Duration,
        key: &[u8],
        ttl: Option<Duration>,
        outbox: &mut Vec<Output<Self::Event>>,
    );

    /// Removes a key.
    fn delete(&mut self, key: &[u8], outbox: &mut Vec<Output<Self::Event>>);

    /// Whether a key has the value `v`.
    fn is_written(&self, key: &[u8]) -> bool;
}

/// Returns an empty replica.
pub fn replica(node: NodeInstance) -> impl Replica {
    State::new(node, 1)
}

impl Replica for State {
    fn write(&mut self, at: Duration, key: &[u8], ttl: Option<Duration>, outbox: &mut Outbox) {
        let now = Now { at, wall_ms: 1_700_000_000_000 };
        self.put(now, key, &Put { value: b"v", form: 7, ttl }, outbox).expect("it is short");
    }

    fn delete(&mut self, key: &[u8], outbox: &mut Outbox) {
        self.remove(key, outbox);
    }

    fn is_written(&self, key: &[u8]) -> bool {
        self.table().get(key).is_some_and(|entry| entry.value() == b"v")
    }
}
