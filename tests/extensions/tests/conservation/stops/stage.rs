//! The actors of a pipeline, and the ledger in which they record what they do.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;

use futures_util::stream;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings::NodeBuilder;
use starlings::actors::Items;
use starlings::groups::Pick;
use starlings::prelude::*;
use starlings_conservation::Address;
use starlings_fixtures::{DEADLINE, ms};
use tokio::time::{Instant, sleep};

use super::bystander;
use super::case::{Case, LAST_STAGE, Load, Stop};

/// The keyed actor type of the stages. A stage's key, name and child id are its number.
pub(super) const KIND: &str = "stages";

/// What the test shares with the actors on all nodes.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) case: Case,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) wiring: Arc<Mutex<Wiring>>,
}

#[derive(Default)]
pub(super) struct Wiring {
    /// The children that the owner is to start.
    pub(super) owned: Vec<ChildSpec>,
    pub(super) children: BTreeMap<usize, Ref<Stage>>,
    /// The first instance of each stage.
    pub(super) pids: BTreeMap<usize, Pid<Stage>>,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Set from the first item to the end of the stop. Timers send, and endless work continues, only meanwhile.
    pub(super) is_loaded: bool,
    /// A cast's id is its index.
    pub(super) casts: Vec<Cast>,
    /// The items that wait in the streams of stages.
    pub(super) unread_count: usize,
    /// Each running handler holds a clone.
    pub(super) handlers: Arc<()>,
    pub(super) instances: Vec<Instance>,
    pub(super) owner_terminated_at: Vec<Instant>,
    pub(super) last_work_at: Option<Instant>,
    /// When the first instance of a stage has last finished a step. Successors may continue after the stop.
    pub(super) last_step_before_move_at: Option<Instant>,
    pub(super) bystander: bystander::Record,
}

#[derive(Debug)]
pub(super) struct Cast {
    pub(super) item: Item,
    pub(super) refusal: Option<CastError>,
    pub(super) begun_count: usize,
    pub(super) is_finished: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Item {
    Work { steps_left: usize },
    FromTimer,
}

#[derive(Debug, Default)]
pub(super) struct Instance {
    pub(super) stage: usize,
    pub(super) is_first: bool,
    pub(super) has_inherited: bool,
    pub(super) terminate_count: usize,
    /// Whether `terminate` has reached its end, with the answer of any helper.
    pub(super) has_saved: bool,
}

pub(super) struct Stage {
    shared: Shared,
    number: usize,
    instance: usize,
    helper: Option<Pid<Helper>>,
    subscribers: Vec<Items<()>>,
}

pub(super) struct Owner(Shared);

struct Helper;

#[derive(Debug)]
struct Tick;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Read {
    Backlog,
    Periodic,
}

impl Shared {
    pub(super) fn new(case: Case) -> Self {
        Self { case, ledger: Arc::default(), wiring: Arc::default() }
    }

    pub(super) fn configure(&self, builder: NodeBuilder) -> NodeBuilder {
        let builder = builder.provide(self.clone()).spawnable::<Stage>();
        if self.case.stop == Stop::Node {
            builder.drain_within(self.case.drain_time())
        } else {
            builder
        }
    }

    pub(super) fn pid(&self, from: &Node, stage: usize) -> Pid<Stage> {
        from.pid(self.wiring.lock().pids[&stage].any())
    }

    pub(super) fn send(&self, from: &Node, to: usize, item: Item) {
        let id = {
            let casts = &mut self.ledger.lock().casts;
            casts.push(Cast { item, refusal: None, begun_count: 0, is_finished: false });
            casts.len() - 1
        };
        let outcome = match self.reference(from, to) {
            Some(stage) => stage.process(id, item),
            None => self.pid(from, to).process(id, item),
        };
        self.ledger.lock().casts[id].refusal = outcome.err();
    }

    pub(super) async fn ping(&self, from: &Node, to: usize) -> Result<(), String> {
        let outcome = match self.reference(from, to) {
            Some(stage) => stage.ping().timeout(DEADLINE).await,
            None => self.pid(from, to).ping().timeout(DEADLINE).await.map_err(RefError::from),
        };
        outcome.map_err(|error| format!("a call to stage {to} failed: {error}"))
    }

    fn reference(&self, from: &Node, stage: usize) -> Option<Ref<Stage>> {
        let name = stage.to_string();
        match self.case.address {
            Address::Pid => None,
            Address::RefToPid => Some(Ref::to(self.pid(from, stage))),
            Address::Group => Some(from.groups().get(&name, Pick::RoundRobin)),
            Address::LocalName => Some(from.get(&name)),
            Address::Child | Address::PlacedChild | Address::OwnedChild => {
                Some(self.wiring.lock().children[&stage].clone())
            }
            Address::ClusterName => Some(from.names().get(&name)),
            Address::Key => Some(from.keyed(KIND).get(&name)),
        }
    }
}

#[actor(name = "conservation.stage")]
impl Stage {
    async fn init(
        number: usize,
        #[local] shared: Shared,
        cx: &mut Cx<Self>,
    ) -> Result<Self, SpawnError> {
        let case = shared.case;
        let helper =
            if case.has_helpers { Some(cx.spawn::<Helper>(()).linked().await?) } else { None };
        if case.has_timers && number != LAST_STAGE {
            cx.send_every(case.step_time() * 2, || Tick);
        }
        if case.load == Load::Backlogs {
            cx.stream(stream::unfold((), move |()| async move {
                sleep(case.step_time() * 2).await;
                Some((Read::Periodic, ()))
            }));
        }

        let has_inherited = case.has_successors() && cx.handed_on::<usize>().is_ok();
        let me = cx.pid();
        let is_first = *shared.wiring.lock().pids.entry(number).or_insert_with(|| me.clone()) == me;
        let instance = {
            let instances = &mut shared.ledger.lock().instances;
            instances.push(Instance {
                stage: number,
                is_first,
                has_inherited,
                ..Instance::default()
            });
            instances.len() - 1
        };
        Ok(Self { shared, number, instance, helper, subscribers: Vec::new() })
    }

    #[cast]
    async fn process(&mut self, id: usize, item: Item, cx: &mut Cx<Self>) {
        let Shared { case, ledger, .. } = &self.shared;
        let _running = Arc::clone(&ledger.lock().handlers);
        ledger.lock().casts[id].begun_count += 1;
        if self.hangs_under(Load::HangingHandler) {
            pending::<()>().await;
        }
        sleep(case.step_time()).await;
        ledger.lock().casts[id].is_finished = true;

        let Item::Work { mut steps_left } = item else { return };
        ledger.lock().last_work_at = Some(Instant::now());
        if ledger.lock().instances[self.instance].is_first {
            ledger.lock().last_step_before_move_at = Some(Instant::now());
        }
        if case.load == Load::Backlogs && steps_left <= 1 {
            ledger.lock().unread_count += 10;
            cx.stream(stream::iter([Read::Backlog; 10]));
        }
        if steps_left == 0 {
            return;
        }
        if case.load != Load::EndlessMessages || !ledger.lock().is_loaded {
            steps_left -= 1;
        }
        let next = if steps_left == 0 { LAST_STAGE } else { 1 - self.number };
        self.shared.send(cx.node(), next, Item::Work { steps_left });
    }

    #[info]
    async fn read(&mut self, item: Read) {
        if item == Read::Backlog {
            sleep(self.shared.case.step_time() / 10).await;
            let mut ledger = self.shared.ledger.lock();
            ledger.unread_count -= 1;
            ledger.last_work_at = Some(Instant::now());
        }
    }

    #[cast]
    async fn fail(&mut self) -> Result<(), &'static str> {
        sleep(self.shared.case.step_time() * 5).await;
        Err("a planned crash")
    }

    #[info]
    fn tick(&mut self, _tick: Tick, cx: &mut Cx<Self>) {
        if self.shared.ledger.lock().is_loaded {
            self.shared.send(cx.node(), LAST_STAGE, Item::FromTimer);
        }
    }

    #[call]
    fn request(&mut self, reply: Reply<Result<(), String>>, cx: &mut Cx<Self>) {
        let (shared, node) = (self.shared.clone(), cx.node().clone());
        let is_last = self.number == LAST_STAGE;
        cx.task(async move {
            sleep(shared.case.step_time() * if is_last { 60 } else { 30 }).await;
            let outcome = if is_last { Ok(()) } else { shared.ping(&node, LAST_STAGE).await };
            shared.ledger.lock().last_work_at = Some(Instant::now());
            reply.send(outcome);
        });
    }

    #[call(stream)]
    fn subscribe(&mut self, out: Items<()>, cx: &mut Cx<Self>) {
        if self.shared.case.load == Load::EndlessStreams {
            cx.task(async move {
                while out.send(()).await.is_ok() {
                    sleep(ms(500)).await;
                }
            });
        } else {
            self.subscribers.push(out);
        }
    }

    #[call]
    fn ping(&self) {}

    async fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        self.shared.ledger.lock().instances[self.instance].terminate_count += 1;
        if self.hangs_under(Load::HangingTerminate) {
            pending::<()>().await;
        }
        if self.shared.case.has_successors() {
            cx.hand_on(&self.number).unwrap();
        }

        sleep(ms(5)).await;
        let has_saved = match &self.helper {
            Some(helper) => helper.save().timeout(DEADLINE).await.is_ok(),
            None => true,
        };
        self.shared.ledger.lock().instances[self.instance].has_saved = has_saved;
    }

    fn hangs_under(&self, load: Load) -> bool {
        let Shared { case, ledger, .. } = &self.shared;
        case.load == load
            && case.hangs(self.number)
            && ledger.lock().instances[self.instance].is_first
    }
}

#[actor(name = "conservation.owner")]
impl Owner {
    async fn init(#[local] shared: Shared, cx: &mut Cx<Self>) -> Self {
        let children = std::mem::take(&mut shared.wiring.lock().owned);
        for child in children {
            cx.start_child(child).await.unwrap();
        }
        Self(shared)
    }

    #[cast]
    fn crash(&self) -> Result<(), &'static str> {
        Err("a planned crash")
    }

    #[cast]
    fn passivate(&self, cx: &mut Cx<Self>) {
        cx.passivate();
    }

    fn terminate(&mut self, _reason: &ExitReason) {
        self.0.ledger.lock().owner_terminated_at.push(Instant::now());
    }
}

#[actor]
impl Helper {
    fn init() -> Self {
        Self
    }

    #[call]
    fn save(&self) {}
}
