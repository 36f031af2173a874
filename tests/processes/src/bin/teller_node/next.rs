//! The next release of `teller-node`, in which the stored type has one more field. All other code is shared.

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
    /// The added field. It comes first, so a value that is still stored by position cannot be read.
    newest: Option<i64>,
    elements: Vec<i64>,
}

impl List {
    fn push(&mut self, element: i64) {
        self.newest = Some(element);
        self.elements.push(element);
    }

    fn has_added_field(&self) -> bool {
        self.newest.is_some() && self.newest.as_ref() == self.elements.last()
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    server::run()
}
