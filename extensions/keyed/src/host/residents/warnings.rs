//! Tells operators of residents that have lost their node, have run twice, or are spread unevenly.

use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NodeForServices, Problem, Topic};
use starlings_runtime::{Cx, Escaped};

use crate::host::Host;
use crate::host::table::Life;
use crate::proto::Shard;
use crate::proto::resident::{Count, Imbalance, Incident};

/// How long a count waits for further shards before it is reported. 2 s: the elections after one fault end within it.
const COUNT_WAIT: Duration = Duration::from_secs(2);

/// No incident has been counted for a while.
#[derive(Debug)]
pub(in crate::host) struct CountsDue;

impl Host {
    /// Counts the running residents of a shard that another host has had at the same time.
    pub(in crate::host) fn count_doubles(&mut self, shard: Shard, cx: &Cx<Self>) {
        if self.residents.is_none() {
            return;
        }

        for key in self.table.kept(shard) {
            if self.table.life(shard, &key).and_then(Life::active).is_some() {
                let recorder = self.recorder_of(shard, &key);
                let has_checkpoint = recorder.is_some_and(|recorder| !recorder.is_empty());
                self.count_incident(Incident::RanTwice, has_checkpoint, cx);
            }
        }
    }

    /// Counts a resident. It is reported together with those of the other shards of the same fault.
    pub(super) fn count_incident(
        &mut self,
        incident: Incident,
        has_checkpoint: bool,
        cx: &Cx<Self>,
    ) {
        if let Some(residents) = &mut self.residents {
            residents.warnings.count(incident, has_checkpoint);
            residents.counts_timer = Some(cx.timeout(COUNT_WAIT, CountsDue));
        }
    }

    pub(in crate::host) fn report_incidents(&mut self) {
        let Some(residents) = &mut self.residents else { return };
        let (node, kind) = (self.service.node(), &self.kind);

        for (incident, Count { residents: count, with_checkpoint }) in
            residents.warnings.take_counts()
        {
            let what = incident.description();
            tracing::warn!(node = %node.name(), kind = %Escaped(kind), count, with_checkpoint, "{what}");
            let why = format_args!("{count} {what} ({with_checkpoint} had a checkpoint)");
            node.journal().note((Topic::Failures, incident.kind()), kind, None, &why);
        }
    }

    /// Reports a kind whose running residents stay on too few nodes, because they are not rebalanced.
    pub(in crate::host) fn check_balance(&mut self) {
        let Some(residents) = &mut self.residents else { return };
        // The program has made its choice.
        if self.rules.rebalances_running.is_some() {
            return;
        }

        let (node, now) = (self.service.node(), self.service.now());
        let residents_of = |shard: Shard| self.table.shard(shard).kept.len();
        let loads = self.service.read(|state| {
            let evens_out = self.rules.pins_parents() && !state.is_any_pinned(&self.kind);
            if evens_out { OrdMap::new() } else { state.loads(&self.kind, residents_of) }
        });
        let imbalance = residents.warnings.check_balance(now, &loads, node.name());
        let Some(Imbalance { most, fewest, is_new }) = imbalance else { return };

        let what = if self.rules.pins_parents() {
            "the residents of a kind are spread unevenly, because they have children: declare it with `rebalance_running` if a move may end those"
        } else {
            "the residents of a kind are spread unevenly: declare it with `checkpoints` or `rebalance_running`, so that running residents move"
        };
        let why = format!("this node has {most}, and another has {fewest}");
        if is_new {
            tracing::warn!(node = %node.name(), kind = %Escaped(&self.kind), %why, "{what}");
        }
        node.report_problem(
            Problem::error("ResidentsLopsided", self.kind.as_str(), &why).described(what),
        );
    }
}
