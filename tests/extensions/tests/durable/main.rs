//! Durable actors under faults, on the tables and on the simulated database.

mod bank;
mod budget;
mod clearing;
mod deliveries;
mod discards;
mod fields;
mod forgetting;
mod formats;
mod jobs;
mod operating;
mod poison;
mod pooled;
mod relays;
mod reminders;
mod requests;
mod rows;
#[expect(dead_code, reason = "the tests of the schema lock use the rest")]
#[path = "../../../../extensions/testing/tests/worlds/schemas.rs"]
mod schemas;
mod sends;
mod states;
mod strict;
mod switching;
mod turns;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings::store::{DurableFormat, Store as _};
use starlings_fixtures::{Fallible, secs};
use starlings_testing::World;
use tokio::time::sleep;

use bank::*;
