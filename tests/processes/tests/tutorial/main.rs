//! The tutorials do what their pages say. `build.rs` extracts their listings.

mod first_cluster;
mod shop;

use std::time::Duration;

/// Only a failing test waits this long.
const DEADLINE: Duration = Duration::from_secs(90);
