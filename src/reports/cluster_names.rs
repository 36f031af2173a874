//! The cluster names of local actors, for the reports about actors: those of the registry in every scope, and strong names.

use starlings_replication::internal::reports::RowsForServices;
use starlings_replication::{Cell, Rows};
use starlings_runtime::internal::ordered;
#[cfg(feature = "tables")]
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{AnyPid, Node};

/// Most names in one cell. An actor may have thousands, and the report `actor` lists them all.
const NAMES_IN_CELL_MAX: usize = 16;

/// Looks up names for one report.
pub(super) struct ClusterNames {
    #[cfg(feature = "registry")]
    registered: starlings_registry::internal::builder::HeldNames,
    #[cfg(feature = "tables")]
    strong: Option<std::sync::Arc<starlings_tables::internal::facade::HeldStrongNames>>,
}

/// Rows that begin with a pid and end with the column `cluster_names`, which this fills in.
///
/// A lookup takes a lock in each scope, so it is made only for the returned rows, unless the names decide which those are.
pub(super) struct ActorRows<'a> {
    rows: &'a mut Rows,
    names: ClusterNames,
    is_selected_by_names: bool,
}

impl<'a> ActorRows<'a> {
    pub(super) fn new(node: &Node, rows: &'a mut Rows) -> Self {
        let is_selected_by_names = rows.is_selected_by("cluster_names");
        Self { rows, names: ClusterNames::on(node), is_selected_by_names }
    }

    pub(super) fn push(&mut self, mut row: Vec<Cell>) {
        if self.is_selected_by_names {
            self.names.fill_in(&mut row, self.rows.filter());
        }
        self.rows.push(row);
    }

    pub(super) fn finish(self) {
        if !self.is_selected_by_names {
            for row in self.rows.selected_mut() {
                self.names.fill_in(row, None);
            }
        }
    }
}

impl ClusterNames {
    pub(super) fn on(node: &Node) -> Self {
        let _ = node;
        Self {
            #[cfg(feature = "registry")]
            registered: starlings_registry::internal::builder::HeldNames::on(node),
            #[cfg(feature = "tables")]
            strong: node.find_extension(),
        }
    }

    /// Returns the first `len_max` names of an actor in alphabetical order.
    pub(super) fn of(&self, pid: &AnyPid, len_max: usize) -> Vec<String> {
        let _ = (self, pid);
        let mut names = Vec::new();
        #[cfg(feature = "registry")]
        names.extend(self.registered.of(pid, len_max));
        #[cfg(feature = "tables")]
        names.extend(self.strong.iter().flat_map(|strong| strong.of(pid)));

        // A child with `strong_name` has its name in the registry too.
        ordered::sort(&mut names);
        names.dedup();
        names.truncate(len_max);
        names
    }

    fn fill_in(&self, row: &mut [Cell], filter: Option<&str>) {
        if let [Cell::Pid(pid), .., names] = row {
            *names = self.cell(pid, filter);
        }
    }

    /// Returns the names of an actor, separated by spaces. If there are too many, those that match `filter` come first.
    fn cell(&self, pid: &AnyPid, filter: Option<&str>) -> Cell {
        let mut names = self.of(pid, usize::MAX);
        if names.len() > NAMES_IN_CELL_MAX {
            if let Some(filter) = filter {
                let lower_case = filter.to_lowercase();
                let rank = |name: &String| {
                    (!name.contains(filter), !name.to_lowercase().contains(&lower_case))
                };
                names.sort_by_cached_key(rank);
            }
            let omitted = names.len() - NAMES_IN_CELL_MAX;
            names.truncate(NAMES_IN_CELL_MAX);
            names.push(format!("(and {omitted} more)"));
        }
        super::text_cell(names.join(" "))
    }
}
