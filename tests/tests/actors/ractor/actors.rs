//! Ordinary ractor actors, and their hosts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;
use starlings::interop::ractor::factory::{self, FactoryRef, Job, Worker, WorkerId};
use starlings::interop::ractor::{
    Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent,
};
use starlings::interop::{self, Guest};
use starlings::prelude::*;
use tokio::time::sleep;

pub(super) type Done<T = ()> = Result<T, ActorProcessingErr>;

/// How long one piece of work takes.
const WORK_TIME: Duration = Duration::from_millis(10);

/// Arguments with which a till misbehaves.
pub(super) const FAILS_TO_START: u64 = 1001;
pub(super) const PANICS_IN_PRE_START: u64 = 1002;
pub(super) const HANGS_IN_PRE_START: u64 = 1003;
pub(super) const PANICS_IN_POST_START: u64 = 1004;
pub(super) const PANICS_IN_POST_STOP: u64 = 1005;

/// What the actors of one test have done.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) worked: AtomicU64,
    pub(super) stopped: AtomicU64,
    /// The tills that have begun to start.
    pub(super) tills: Mutex<Vec<ActorRef<TillMsg>>>,
}

thread_local! {
    /// A simulated world runs on the thread of its test.
    pub(super) static TALLY: Arc<Tally> = Arc::default();
}

fn note_work() {
    TALLY.with(|tally| tally.worked.fetch_add(1, SeqCst));
}

/// Panics without printing.
pub(super) fn jam() -> ! {
    std::panic::resume_unwind(Box::new("jammed"))
}

pub(super) struct Till;

#[interop::hosted(Till, name = "shop.till", capacity = 100)]
pub(super) enum TillMsg {
    Add(u64),
    Work,
    /// Works, and then casts `Booked` to itself.
    TwoSteps,
    /// Casts the same variant to itself.
    Countdown(u8),
    Total(RpcReplyPort<u64>),
    Slow(u64, RpcReplyPort<u64>),
    Later {
        reply: RpcReplyPort<u64>,
        secs: u64,
    },
    Early(RpcReplyPort<u64>),
    Ignore(RpcReplyPort<u64>),
    Panic(RpcReplyPort<u64>),
    Fail,
    Quit,
    Drain,
    /// Casts to itself without waiting, until the count is zero.
    Spin(u32),
    /// Casts to itself for ever.
    Loop,
    /// Passes the count to the partner, who passes it back.
    Rally(u8, ActorRef<Self>),
    Subscribe(ActorRef<ScreenMsg>),
    /// Answers whether the address is its own.
    IsSelf(ActorRef<Self>, RpcReplyPort<bool>),
    #[local]
    Booked(Arc<()>),
    #[cfg(any())]
    Absent(Missing),
}

pub(super) struct TillState {
    start: u64,
    total: u64,
    screens: Vec<ActorRef<ScreenMsg>>,
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Till {
    type Msg = TillMsg;
    type State = TillState;
    type Arguments = u64;

    async fn pre_start(&self, myself: ActorRef<TillMsg>, start: u64) -> Done<TillState> {
        TALLY.with(|tally| tally.tills.lock().push(myself.clone()));
        match start {
            FAILS_TO_START => return Err("unlucky".into()),
            PANICS_IN_PRE_START => jam(),
            HANGS_IN_PRE_START => std::future::pending().await,
            _ => {}
        }

        // ractor handles this before any message from outside.
        myself.cast(TillMsg::Add(start))?;
        Ok(TillState { start, total: 0, screens: Vec::new() })
    }

    async fn post_start(&self, _: ActorRef<TillMsg>, state: &mut TillState) -> Done {
        if state.start == PANICS_IN_POST_START {
            sleep(Duration::from_secs(1)).await;
            jam();
        }
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<TillMsg>,
        message: TillMsg,
        TillState { total, screens, .. }: &mut TillState,
    ) -> Done {
        match message {
            TillMsg::Add(amount) => {
                *total += amount;
                screens.retain(|screen| screen.cast(ScreenMsg::Show(*total)).is_ok());
            }
            TillMsg::Work => {
                sleep(WORK_TIME).await;
                *total += 1;
                note_work();
            }
            TillMsg::TwoSteps => {
                sleep(WORK_TIME).await;
                myself.cast(TillMsg::Booked(Arc::default()))?;
            }
            TillMsg::Booked(_)
            | TillMsg::Countdown(0)
            | TillMsg::Spin(0)
            | TillMsg::Rally(0, _) => note_work(),
            TillMsg::Spin(left) => myself.cast(TillMsg::Spin(left - 1))?,
            TillMsg::Rally(left, partner) => {
                sleep(WORK_TIME).await;
                partner.cast(TillMsg::Rally(left - 1, myself))?;
            }
            TillMsg::Countdown(left) => {
                sleep(WORK_TIME).await;
                myself.cast(TillMsg::Countdown(left - 1))?;
            }
            TillMsg::Total(port) => drop(port.send(*total)),
            TillMsg::Slow(secs, port) => answer_after(secs, port).await,
            TillMsg::Later { reply, secs } => drop(tokio::spawn(answer_after(secs, reply))),
            TillMsg::Early(port) => {
                drop(port.send(0));
                sleep(Duration::from_secs(2)).await;
            }
            TillMsg::Ignore(_port) => {}
            TillMsg::Panic(_port) => jam(),
            TillMsg::Fail => return Err("jammed".into()),
            TillMsg::Quit => myself.stop(None),
            TillMsg::Drain => myself.drain()?,
            TillMsg::Loop => {
                sleep(WORK_TIME).await;
                myself.cast(TillMsg::Loop)?;
            }
            TillMsg::Subscribe(screen) if screens.contains(&screen) => {}
            TillMsg::Subscribe(screen) => screens.push(screen),
            TillMsg::IsSelf(other, port) => drop(port.send(other == myself)),
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<TillMsg>, state: &mut TillState) -> Done {
        if state.start == PANICS_IN_POST_STOP {
            jam();
        }
        TALLY.with(|tally| tally.stopped.fetch_add(1, SeqCst));
        Ok(())
    }
}

async fn answer_after(secs: u64, port: RpcReplyPort<u64>) {
    sleep(Duration::from_secs(secs)).await;
    drop(port.send(secs));
}

/// Finds a till in ractor's registry, and subscribes twice. It also records the exits of its ractor children.
pub(super) struct Screen;

#[interop::hosted(Screen, name = "shop.screen", evolve = true)]
pub(super) enum ScreenMsg {
    Show(u64),
    Seen(RpcReplyPort<Vec<String>>),
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Screen {
    type Msg = ScreenMsg;
    type State = Vec<String>;
    type Arguments = String;

    async fn pre_start(&self, myself: ActorRef<ScreenMsg>, till: String) -> Done<Vec<String>> {
        if let Some(till) = ActorRef::<TillMsg>::where_is(till) {
            till.cast(TillMsg::Subscribe(myself.clone()))?;
            till.cast(TillMsg::Subscribe(myself))?;
        }
        Ok(Vec::new())
    }

    async fn handle(
        &self,
        _: ActorRef<ScreenMsg>,
        message: ScreenMsg,
        seen: &mut Vec<String>,
    ) -> Done {
        match message {
            ScreenMsg::Show(total) => seen.push(total.to_string()),
            ScreenMsg::Seen(port) => drop(port.send(seen.clone())),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<ScreenMsg>,
        event: SupervisionEvent,
        seen: &mut Vec<String>,
    ) -> Done {
        if let SupervisionEvent::ActorFailed(_, error) = event {
            seen.push(error.to_string());
        }
        Ok(())
    }
}

/// A later build of the screen, whose `Show` has gained a field.
pub(super) struct WideScreen;

#[interop::hosted(WideScreen, name = "shop.screen", evolve = true)]
pub(super) enum WideScreenMsg {
    Show(u64, Option<String>),
    Seen(RpcReplyPort<Vec<String>>),
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for WideScreen {
    type Msg = WideScreenMsg;
    type State = Vec<String>;
    type Arguments = String;

    async fn pre_start(&self, _: ActorRef<WideScreenMsg>, _: String) -> Done<Vec<String>> {
        Ok(Vec::new())
    }

    async fn handle(
        &self,
        _: ActorRef<WideScreenMsg>,
        message: WideScreenMsg,
        seen: &mut Vec<String>,
    ) -> Done {
        match message {
            WideScreenMsg::Show(total, unit) => seen.push(format!("{total} {unit:?}")),
            WideScreenMsg::Seen(port) => drop(port.send(seen.clone())),
        }
        Ok(())
    }
}

/// Shows a number on the screen of each request. Its message is a struct.
pub(super) struct Echo;

#[interop::hosted(Echo, name = "shop.echo")]
pub(super) struct Request {
    pub(super) number: u64,
    pub(super) reply: ActorRef<ScreenMsg>,
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Echo {
    type Msg = Request;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Request>, (): ()) -> Done {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Request>, request: Request, (): &mut ()) -> Done {
        note_work();
        drop(request.reply.cast(ScreenMsg::Show(request.number)));
        Ok(())
    }
}

struct Packer;

type Parcel = Option<RpcReplyPort<u64>>;
type Routing = factory::routing::QueuerRouting<(), Parcel>;
type Queue = factory::queues::DefaultQueue<(), Parcel>;
type Packers = factory::Factory<(), Parcel, (), Packer, Routing, Queue>;
type PackersMsg = factory::FactoryMessage<(), Parcel>;

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Worker for Packer {
    type Key = ();
    type Message = Parcel;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: WorkerId, _: &FactoryRef<(), Parcel>, (): ()) -> Done {
        Ok(())
    }

    async fn handle(
        &self,
        id: WorkerId,
        _: &FactoryRef<(), Parcel>,
        job: Job<(), Parcel>,
        (): &mut (),
    ) -> Done {
        sleep(WORK_TIME).await;
        note_work();
        if let Some(port) = job.msg {
            drop(port.send(id as u64));
        }
        Ok(())
    }
}

fn dispatch(msg: Parcel) -> PackersMsg {
    let options = factory::JobOptions::default();
    PackersMsg::Dispatch(Job { key: (), msg, options, accepted: None })
}

/// The host of a factory, written without the attribute.
pub(super) struct Packing(Guest<PackersMsg>);

#[actor(name = "shop.packing")]
impl Packing {
    async fn init(cx: &mut Cx<Self>) -> Result<Self> {
        let arguments = factory::FactoryArguments::builder()
            .num_initial_workers(4)
            .worker_builder(Box::new(factory::worker_builder(|_| (Packer, ()))))
            .router(Routing::default())
            .queue(Queue::default())
            .build();
        Ok(Self(Guest::start(None, Packers::default(), arguments, cx).await?))
    }

    #[call]
    async fn pack(&mut self, reply: Reply<u64>, cx: &mut Cx<Self>) -> Result<()> {
        self.0.call(|port| dispatch(Some(port)), reply, cx).await
    }

    #[cast]
    async fn leave(&mut self) -> Result<()> {
        self.0.cast(dispatch(None)).await
    }

    async fn terminate(&mut self, _: &ExitReason) {
        drop(self.0.cast(PackersMsg::DrainRequests).await);
        let _ = self.0.actor().wait(None).await;
    }
}
