//! The actor that monitors actors of the other node.

use std::collections::{BTreeMap, BTreeSet};

use starlings::actors::{AnyPid, MonitorRef};
use starlings::prelude::*;
use starlings_processes::faults::{PairId, PairLog, WatchLog};

/// The watcher's registered name.
pub(crate) const WATCHER: &str = "watcher";

/// The most open monitors that a report lists.
const NAMED_MAX: usize = 10;

/// Monitors the pids that it is given, and collects the observations of the linked pairs.
#[derive(Debug, Default)]
pub(crate) struct Watcher {
    /// The target of each open monitor, and whether the session is known to have been up after the monitor was created.
    open: BTreeMap<MonitorRef, (AnyPid, bool)>,
    ended: BTreeSet<MonitorRef>,
    pairs: BTreeMap<(PairId, bool), PairLog>,
    log: WatchLog,
}

#[actor]
impl Watcher {
    fn init(cx: &mut Cx<Self>) -> Self {
        cx.monitor_nodes();
        Self::default()
    }

    /// Monitors each of these once.
    #[call]
    fn watch(&mut self, pids: Vec<AnyPid>, cx: &mut Cx<Self>) -> Vec<MonitorRef> {
        self.log.made += pids.len() as u64;
        let mut made = Vec::new();
        for pid in pids {
            made.push(cx.monitor(&pid));
            self.open.extend(made.last().map(|monitor| (*monitor, (pid, false))));
        }
        made
    }

    /// Records that the other node has replied since these monitors were created. Only such monitors must fire before
    /// `NodeDown`: one that is created while `NodeDown` is already in this mailbox fires after it.
    #[call]
    fn settle(&mut self, made: Vec<MonitorRef>) {
        for monitor in made {
            if let Some((_, is_settled)) = self.open.get_mut(&monitor) {
                *is_settled = true;
            }
        }
    }

    #[call]
    fn log(&self) -> WatchLog {
        let pairs = self.pairs.iter().map(|((pair_id, _), end)| (*pair_id, end.clone()));
        let open = self.open.iter().take(NAMED_MAX);
        let open = open.map(|(monitor, (pid, _))| format!("{monitor:?} of {pid:?}"));
        WatchLog { pairs: pairs.collect(), open: open.collect(), ..self.log.clone() }
    }

    /// Records what one actor of a pair has observed so far.
    #[cast]
    fn saw(&mut self, tie: PairId, end: PairLog) {
        self.pairs.insert((tie, end.is_maker), end);
    }

    #[info]
    fn down(&mut self, down: Down) {
        if self.open.remove(&down.monitor).is_none() {
            let again = if self.ended.contains(&down.monitor) { "again" } else { "of nobody's" };
            self.log.violations.push(format!("{down:?} {again}"));
            return;
        }
        self.ended.insert(down.monitor);
        self.log.ended += 1;
        *self.log.reasons.entry(format!("{:?}", down.reason)).or_default() += 1;
    }

    #[info]
    fn node(&mut self, event: NodeEvent) {
        let NodeEvent::Down { peer, reason, .. } = event else { return };
        let is_settled =
            |(pid, is_settled): &&(AnyPid, bool)| *is_settled && *pid.instance() == peer;
        let open: Vec<_> = self.open.values().filter(is_settled).map(|(pid, _)| pid).collect();
        if !open.is_empty() {
            let (count, named) = (open.len(), open.iter().take(NAMED_MAX).collect::<Vec<_>>());
            let what = format!("{peer:?} is down before {count} monitors have ended: of {named:?}");
            self.log.violations.push(what);
        }
        self.log.nodes_down.push(format!("{reason:?}"));
    }
}
