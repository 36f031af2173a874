//! Durable sends and calls with an idempotency key.

#[expect(dead_code, reason = "the executable `durable` uses the rest")]
mod bank;
mod requests;
mod sends;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings::store::Store as _;
use starlings_fixtures::{Fallible, secs};
use starlings_testing::World;
use tokio::time::sleep;

use bank::*;
