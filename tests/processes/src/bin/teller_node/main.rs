//! A voter with a file, which the process tests of tables kill, pause, partition and restart.
//!
//! Usage: `teller-node NAME FILE PEER ADDRESS`. It prints its own address, and then serves the requests
//! on its standard input concurrently. It shuts down gracefully on SIGTERM.
//!
//! `.ci/upgrade` also builds it against the previous release, so it must use no newer API.

mod commit;
mod conversion;
mod ledger;
mod lists;
mod locking;
mod server;
mod watcher;

use serde::{Deserialize, Serialize};

/// The type of the rows and of the saved states.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct List {
    elements: Vec<i64>,
}

impl List {
    fn push(&mut self, element: i64) {
        self.elements.push(element);
    }

    const fn has_added_field(&self) -> bool {
        false
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    server::run()
}
