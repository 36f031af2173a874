//! The actor that these tests supervise, and the record of its instances on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use tokio::time::sleep;

/// The ledgers of all tests. The arguments of a remote actor can refer to one only by its number.
static LEDGERS: Mutex<BTreeMap<u64, Arc<Mutex<Entries>>>> = Mutex::new(BTreeMap::new());

/// What the parts of one test have done.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Ledger(u64);

#[derive(Default)]
pub(super) struct Entries {
    /// The instances of each part.
    live: BTreeMap<String, Vec<Pid<Part>>>,
    /// The node of each call of `init`.
    pub(super) starts: Vec<NodeId>,
    /// The parts that started beside an older instance on the same node, or on a connected one.
    pub(super) overlaps: Vec<String>,
    /// The nodes on which `init` fails.
    pub(super) broken: BTreeSet<NodeId>,
    /// The parts whose `terminate` ran to its end.
    pub(super) terminated: Vec<String>,
}

impl Ledger {
    pub(super) fn new() -> Self {
        static LAST: AtomicU64 = AtomicU64::new(0);
        Self(LAST.fetch_add(1, Ordering::Relaxed))
    }

    pub(super) fn with<T>(self, act: impl FnOnce(&mut Entries) -> T) -> T {
        let entries = Arc::clone(LEDGERS.lock().entry(self.0).or_default());
        act(&mut entries.lock())
    }

    /// Returns the live instances of a part.
    pub(super) fn live(self, id: &str) -> Vec<Pid<Part>> {
        self.with(|it| it.live.get(id).cloned().unwrap_or_default())
    }

    /// Returns the only live instance of a part.
    #[track_caller]
    pub(super) fn one(self, id: &str) -> Pid<Part> {
        let [pid] = self.live(id).try_into().unwrap_or_else(|all| panic!("{id}: {all:?}"));
        pid
    }

    /// Returns the sorted ids of all live instances.
    pub(super) fn ids(self) -> Vec<String> {
        self.with(|it| it.live.iter().flat_map(|(id, all)| vec![id.clone(); all.len()]).collect())
    }

    /// Removes the instances on a killed node, whose destructors do not run.
    pub(super) fn forget(self, node: &Node) {
        let is_elsewhere = |pid: &Pid<Part>| pid.any().node() != node.name();
        self.with(|it| it.live.values_mut().for_each(|all| all.retain(is_elsewhere)));
    }

    #[track_caller]
    pub(super) fn assert_no_overlap(self) {
        assert_eq!(self.with(|it| it.overlaps.clone()), [""; 0]);
    }

    pub(super) fn plan(self, id: &str) -> Plan {
        Plan {
            ledger: self,
            id: id.to_owned(),
            traps_exits: false,
            start_time: Duration::ZERO,
            stop_time: Duration::ZERO,
            helpers: Vec::new(),
        }
    }
}

/// How a part behaves.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) ledger: Ledger,
    pub(super) id: String,
    pub(super) traps_exits: bool,
    pub(super) start_time: Duration,
    pub(super) stop_time: Duration,
    pub(super) helpers: Vec<Helper>,
}

/// A named actor that a part starts in `init`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Helper {
    Linked(Plan),
    LinkedOn(NodeId, Plan),
    /// The child of a linked supervisor, with this shutdown time.
    Supervised(Duration, Plan),
}

impl Plan {
    /// Makes the part trap exits, and take this long in `terminate`.
    pub(super) fn slow(self, stop_time: Duration) -> Self {
        Self { traps_exits: true, stop_time, ..self }
    }

    pub(super) fn with(mut self, helper: Helper) -> Self {
        self.helpers.push(helper);
        self
    }

    pub(super) fn child(self) -> ChildSpec {
        let id = self.id.clone();
        spec::<Part>(self).id(id)
    }

    pub(super) fn placed(self, placement: Placement) -> ChildSpec {
        let id = self.id.clone();
        spec_on::<Part>(placement, self).id(id)
    }
}

/// It is in its ledger from the beginning of `init` until it is dropped.
pub(super) struct Part {
    plan: Plan,
    pid: Pid<Self>,
}

impl Drop for Part {
    fn drop(&mut self) {
        let id = &self.plan.id;
        self.plan.ledger.with(|it| it.live.get_mut(id).unwrap().retain(|pid| *pid != self.pid));
    }
}

#[actor(name = "test.part")]
impl Part {
    async fn init(plan: Plan, cx: &mut Cx<Self>) -> Result<Self, String> {
        cx.trap_exits(plan.traps_exits);
        let (node, pid) = (cx.node().clone(), cx.pid());
        let is_broken = plan.ledger.with(|entries| {
            let instances = entries.live.entry(plan.id.clone()).or_default();
            if instances.iter().any(|older| node.is_alive(older.any())) {
                entries.overlaps.push(plan.id.clone());
            }
            instances.push(pid.clone());
            entries.starts.push(node.name().clone());
            entries.broken.contains(node.name())
        });
        let this = Self { plan, pid };
        if is_broken {
            return Err("no device".to_owned());
        }
        if !this.plan.start_time.is_zero() {
            sleep(this.plan.start_time).await;
        }
        for helper in this.plan.helpers.clone() {
            helper.start(cx).await.map_err(|error| error.to_string())?;
        }
        Ok(this)
    }

    #[cast]
    fn fail(&self) -> Result<(), String> {
        Err("one bad request".to_owned())
    }

    /// Crashes without an answer.
    #[call]
    fn fail_calling(&self, reply: Reply<()>) -> Result<(), String> {
        drop(reply);
        Err("one bad call".to_owned())
    }

    #[cast]
    async fn crash_by_call(&self, other: Pid<Self>) {
        let _ = other.fail_calling().await;
    }

    #[cast]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[cast]
    async fn work(&self, time: Duration) {
        sleep(time).await;
    }

    /// A part that traps exits still fails with its helpers.
    #[info]
    fn helper_exited(&self, exit: Exit, cx: &mut Cx<Self>) {
        cx.stop(exit.reason);
    }

    async fn terminate(&mut self, _: &ExitReason) {
        if !self.plan.stop_time.is_zero() {
            sleep(self.plan.stop_time).await;
        }
        self.plan.ledger.with(|it| it.terminated.push(self.plan.id.clone()));
    }
}

impl Helper {
    pub(super) const fn plan(&self) -> &Plan {
        let (Self::Linked(plan) | Self::LinkedOn(_, plan) | Self::Supervised(_, plan)) = self;
        plan
    }

    async fn start(self, cx: &mut Cx<Part>) -> Result<(), SpawnError> {
        let name = self.plan().id.clone();
        match self {
            Self::Linked(plan) => cx.spawn::<Part>(plan).name(name).linked().await.map(drop),
            Self::LinkedOn(node, plan) => {
                cx.node().on(&node).spawn::<Part>(plan).from(cx).name(name).linked().await.map(drop)
            }
            Self::Supervised(time, plan) => {
                let shutdown = starlings::supervision::Shutdown::After(time);
                let child = plan.child().name(name).shutdown(shutdown);
                cx.spawn::<Supervisor>(Supervisor::one_for_one().child(child))
                    .linked()
                    .await
                    .map(drop)
            }
        }
    }
}
