//! A ractor actor that records what it does, and a ractor supervisor that records what it hears.

use std::cell::RefCell;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::interop;
use starlings::interop::ractor::{
    Actor, ActorCell, ActorRef, ActorStatus, RpcReplyPort, SupervisionEvent,
};
use tokio::time::sleep;

use super::SECOND;
use super::actors::{Done, jam};

/// What the actors of one test have observed.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Record {
    pub(super) done: Vec<String>,
    pub(super) heard: Vec<String>,
}

thread_local! {
    pub(super) static RECORD: RefCell<Record> = RefCell::default();
    pub(super) static DEPUTY: RefCell<Option<ActorCell>> = RefCell::default();
    pub(super) static CLERKS: RefCell<Vec<ActorCell>> = RefCell::default();
}

pub(super) fn note(what: impl Into<String>) {
    RECORD.with_borrow_mut(|record| record.done.push(what.into()));
}

pub(super) fn done() -> Vec<String> {
    RECORD.with_borrow(|record| record.done.clone())
}

pub(super) fn heard() -> Vec<String> {
    RECORD.with_borrow(|record| record.heard.clone())
}

pub(super) fn running_clerks() -> usize {
    let is_running = |clerk: &&ActorCell| clerk.get_status() != ActorStatus::Stopped;
    CLERKS.with_borrow(|clerks| clerks.iter().filter(is_running).count())
}

/// The braces are deliberate: `#[hosted]` must accept them.
pub(super) struct Clerk {}

/// What `post_stop` does after a second, or how the clerk ends in `post_start`.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Farewell {
    Returns,
    Fails,
    Panics,
    Hangs,
    QuitsAtOnce,
    FailsAtOnce,
}

/// The name is deliberate: `#[hosted]` must not take it for a port.
#[derive(Serialize, Deserialize)]
pub(super) struct Reply(pub(super) u32);

#[interop::hosted(Clerk, name = "office.clerk", capacity = 4)]
pub(super) enum ClerkMsg {
    /// Takes a second.
    File(u32),
    /// Takes a second, and answers.
    Book(u32, RpcReplyPort<u32>),
    Hear(Reply),
    /// Takes a second, and casts the same to itself.
    Loop,
    /// Keeps the port until it closes.
    Hold(RpcReplyPort<()>),
    /// Takes no time, but lets other tasks run often.
    Dawdle,
    Hang,
    /// Casts `Dawdle` and a number to this actor in `post_stop`.
    Bequeath(ActorRef<Self>),
    /// Casts this many `File`s to this actor.
    Delegate(u32, ActorRef<Self>),
    /// Drains the clerk in [`DEPUTY`], and waits for it.
    DrainDeputy,
    Quit(Option<String>),
    KillSelf,
    Fail,
    Panic,
}

pub(super) struct Desk {
    farewell: Farewell,
    heir: Option<ActorRef<ClerkMsg>>,
}

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Clerk {
    type Msg = ClerkMsg;
    type State = Desk;
    type Arguments = Farewell;

    async fn pre_start(&self, myself: ActorRef<ClerkMsg>, farewell: Farewell) -> Done<Desk> {
        CLERKS.with_borrow_mut(|clerks| clerks.push(myself.get_cell()));
        Ok(Desk { farewell, heir: None })
    }

    async fn post_start(&self, myself: ActorRef<ClerkMsg>, desk: &mut Desk) -> Done {
        match desk.farewell {
            Farewell::QuitsAtOnce => myself.stop(Some("done".to_owned())),
            Farewell::FailsAtOnce => return Err("no desk".into()),
            Farewell::Returns | Farewell::Fails | Farewell::Panics | Farewell::Hangs => {}
        }
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<ClerkMsg>, message: ClerkMsg, desk: &mut Desk) -> Done {
        match message {
            ClerkMsg::File(number) => {
                sleep(SECOND).await;
                note(format!("filed {number}"));
            }
            ClerkMsg::Book(number, port) => {
                sleep(SECOND).await;
                note(format!("booked {number}"));
                drop(port.send(number));
            }
            ClerkMsg::Hear(Reply(number)) => note(format!("heard {number}")),
            ClerkMsg::Loop => {
                sleep(SECOND).await;
                drop(myself.cast(ClerkMsg::Loop));
            }
            ClerkMsg::Hold(port) => drop(tokio::spawn(hold(port))),
            ClerkMsg::Dawdle => {
                for _ in 0..100 {
                    tokio::task::yield_now().await;
                }
            }
            ClerkMsg::Hang => std::future::pending().await,
            ClerkMsg::Bequeath(heir) => desk.heir = Some(heir),
            ClerkMsg::Delegate(count, other) => {
                for number in 1..=count {
                    other.cast(ClerkMsg::File(number))?;
                }
            }
            ClerkMsg::DrainDeputy => {
                DEPUTY.take().unwrap().drain_and_wait(None).await?;
                note("drained");
            }
            ClerkMsg::Quit(why) => myself.stop(why),
            ClerkMsg::KillSelf => myself.kill(),
            ClerkMsg::Fail => return Err("jammed".into()),
            ClerkMsg::Panic => jam(),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<ClerkMsg>,
        event: SupervisionEvent,
        _: &mut Desk,
    ) -> Done {
        note(format!("child {}", describe(&event)));
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<ClerkMsg>, desk: &mut Desk) -> Done {
        if matches!(desk.farewell, Farewell::QuitsAtOnce) {
            return Ok(());
        }

        sleep(SECOND).await;
        match desk.farewell {
            Farewell::Returns | Farewell::QuitsAtOnce | Farewell::FailsAtOnce => note("post_stop"),
            Farewell::Fails => return Err("no farewell".into()),
            Farewell::Panics => jam(),
            Farewell::Hangs => std::future::pending().await,
        }

        if let Some(heir) = &desk.heir {
            heir.cast(ClerkMsg::Dawdle)?;
            heir.cast(ClerkMsg::Hear(Reply(7)))?;
        }
        Ok(())
    }
}

async fn hold(port: RpcReplyPort<()>) {
    while !port.is_closed() {
        sleep(Duration::from_millis(100)).await;
    }
    note("port closed");
}

pub(super) struct Boss;

#[cfg_attr(feature = "async-trait", starlings::interop::ractor::async_trait)]
impl Actor for Boss {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Done {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Done {
        RECORD.with_borrow_mut(|record| record.heard.push(describe(&event)));
        Ok(())
    }
}

fn describe(event: &SupervisionEvent) -> String {
    match event {
        SupervisionEvent::ActorStarted(_) => "started".to_owned(),
        SupervisionEvent::ActorTerminated(_, _, None) => "stopped".to_owned(),
        SupervisionEvent::ActorTerminated(_, _, Some(why)) => format!("stopped: {why}"),
        SupervisionEvent::ActorFailed(_, error) => format!("failed: {error}"),
        SupervisionEvent::ProcessGroupChanged(_) => "group changed".to_owned(),
    }
}
