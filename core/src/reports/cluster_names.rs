//! The cluster names of local actors, for the reports about actors: those of the registry in every scope, and strong names.

use starlings_replication::Cell;
use starlings_runtime::{AnyPid, Node};

/// Most names in one cell. An actor may have thousands, and the report `actor` lists them all.
const NAMES_IN_CELL_MAX: usize = 16;

/// Looks up names for one report.
pub(super) struct ClusterNames {
    #[cfg(feature = "registry")]
    registered: starlings_registry::HeldNames,
    #[cfg(feature = "tables")]
    strong: Option<std::sync::Arc<starlings_tables::HeldStrongNames>>,
}

impl ClusterNames {
    pub(super) fn on(node: &Node) -> Self {
        let _ = node;
        Self {
            #[cfg(feature = "registry")]
            registered: starlings_registry::HeldNames::on(node),
            #[cfg(feature = "tables")]
            strong: node.find_extension(),
        }
    }

    /// Returns the names of an actor in alphabetical order.
    pub(super) fn of(&self, pid: &AnyPid) -> Vec<String> {
        let _ = (self, pid);
        let mut names = Vec::new();
        #[cfg(feature = "registry")]
        names.extend(self.registered.of(pid));
        #[cfg(feature = "tables")]
        names.extend(self.strong.iter().flat_map(|strong| strong.of(pid)));

        // A child with `strong_name` has its name in the registry too.
        names.sort();
        names.dedup();
        names
    }

    /// Returns the names of an actor, separated by spaces. If there are too many, those that match `filter` come first.
    pub(super) fn cell(&self, pid: &AnyPid, filter: Option<&str>) -> Cell {
        let mut names = self.of(pid);
        if names.len() > NAMES_IN_CELL_MAX {
            if let Some(filter) = filter {
                names.sort_by_key(|name| !name.contains(filter));
            }
            let omitted = names.len() - NAMES_IN_CELL_MAX;
            names.truncate(NAMES_IN_CELL_MAX);
            names.push(format!("(and {omitted} more)"));
        }
        super::text_cell(names.join(" "))
    }
}
