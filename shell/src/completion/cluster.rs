//! Asks the shell's node, or the attached node, for the words that Tab offers.

use std::time::Duration;

use starlings::inspection::{Cell, Query, Report, ReportError};
use starlings::{Node, NodeExt as _, NodeId};
use tokio::runtime::Handle;

use super::{Subject, candidates};
use crate::commands::attached;
use crate::commands::attached_placed::report_of_all;
use crate::session::peers_of;

/// How long Tab waits for a node. The prompt does not react to keys meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Most actors or names that are fetched for one Tab.
const ROWS_MAX: usize = 1000;

/// The line editor's access to the nodes.
#[derive(Debug)]
pub(crate) struct Cluster {
    node: Node,
    attached_to: Option<NodeId>,
    runtime: Handle,
}

impl Cluster {
    /// Must be called on the runtime.
    pub(crate) fn new(node: Node, attached_to: Option<NodeId>) -> Self {
        Self { node, attached_to, runtime: Handle::current() }
    }

    /// Returns where the completed part starts, and the possible completions. Blocks, so it must not be called on the
    /// runtime.
    pub(crate) fn complete(&self, line: &str) -> (usize, Vec<String>) {
        candidates(line, self.attached_to.is_some(), |subject, typed| {
            let listed = async { tokio::time::timeout(WAIT_MAX, self.list(subject, typed)).await };
            self.runtime.block_on(listed).unwrap_or_default()
        })
    }

    async fn list(&self, subject: Subject, typed: &str) -> Vec<String> {
        let node = &self.node;
        let target = self.attached_to.as_ref().unwrap_or_else(|| node.name());
        match subject {
            Subject::Commands => attached::custom_commands(node, target).await,
            Subject::Nodes => {
                let peers = peers_of(node, target).await.into_iter().map(|(peer, _)| peer);
                let hidden = node.hidden_nodes().into_iter().chain([target.clone()]);
                peers.chain(hidden).map(|it| it.to_string()).collect()
            }
            Subject::Names => self.column(target, "names", "name", typed).await,
            Subject::Keys => self.addresses(target, "keys", &["key"], typed).await,
            Subject::Residents => {
                // The filter must match within one cell.
                let part = typed.split_once('/').map_or(typed, |(_, id)| id);
                self.addresses(target, "residents", &["kind", "id"], part).await
            }
            Subject::Groups => self.column(target, "groups", "group", typed).await,
            Subject::Caches => self.column(target, "caches", "cache", typed).await,
            Subject::Pids => {
                // The target filters by its own spelling of a pid, `<0.N>`, so only the serial is sent.
                let serial = typed.rfind('.').and_then(|dot| typed.get(dot..));
                let serial = serial.filter(|it| !it.contains(char::is_alphabetic));
                self.column(target, "actors", "pid", serial.unwrap_or_default()).await
            }
            Subject::Reports => match node.report(target, "").await {
                Err(ReportError::NoReport { known }) => known,
                Ok(_) | Err(_) => Vec::new(),
            },
        }
    }

    /// Joins these columns with a slash, for each row of a report on a node and its peers.
    async fn addresses(
        &self,
        of: &NodeId,
        report: &str,
        columns: &[&str],
        filter: &str,
    ) -> Vec<String> {
        let address = |report: &Report, row| {
            let text = |column: &&str| {
                let Cell::Text(text) = report.cell(row, column)? else { return None };
                Some(text.as_str())
            };
            Some(columns.iter().map(text).collect::<Option<Vec<_>>>()?.join("/"))
        };

        let query = Query::new(report).filter(filter).limit(ROWS_MAX);
        let mut addresses = Vec::new();
        for (_, report) in report_of_all(&self.node, of, query).await {
            let report = report.unwrap_or_default();
            addresses.extend((0..report.rows.len()).filter_map(|row| address(&report, row)));
        }
        addresses
    }

    async fn column(&self, of: &NodeId, report: &str, column: &str, filter: &str) -> Vec<String> {
        let query = Query::new(report).filter(filter).limit(ROWS_MAX);
        let report = self.node.report(of, query).await.unwrap_or_default();
        let word = |cell: &Cell| match cell {
            Cell::Text(text) => Some(text.clone()),
            Cell::Pid(pid) => Some(self.node.bind(pid).to_string()),
            Cell::Empty | Cell::Flag(_) | Cell::Count(_) | Cell::Time(_) => None,
        };
        report.column(column).filter_map(word).collect()
    }
}
