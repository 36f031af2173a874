//! The actors that the hosts run.

use serde::{Deserialize, Serialize};
use starlings::keyed::CheckpointError;
use starlings::prelude::*;

/// A resident without checkpoints.
pub struct Match(usize);

#[actor(name = "bench.match")]
impl Match {
    fn init(number: usize) -> Self {
        Self(number)
    }

    #[call]
    fn number(&self) -> usize {
        self.0
    }
}

/// The state of both counters.
#[derive(Serialize, Deserialize)]
pub struct Tally {
    count: u64,
    payload: String,
}

impl Default for Tally {
    fn default() -> Self {
        Self {
            count: 0,
            payload: "x".repeat(64),
        }
    }
}

pub struct ResidentCounter(Tally);

#[actor(name = "bench.resident_counter")]
impl ResidentCounter {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    async fn add(&mut self, cx: &mut Cx<Self>) -> Result<u64, CheckpointError> {
        self.0.count += 1;
        cx.checkpoint(&self.0)?.confirmed().await?;
        Ok(self.0.count)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct DurableCounter(Tally);

#[actor(name = "bench.durable_counter", durable = Strict)]
impl DurableCounter {
    #[call]
    fn add(&mut self) -> u64 {
        self.0.count += 1;
        self.0.count
    }
}
