//! ractor code stops and supervises hosted actors through `owning_ref` and `spawn_linked`, as in 0.1.7.

use serde::{Deserialize, Serialize};
use starlings::interop;
use starlings::interop::ractor::{
    Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent, call, cast,
};
use starlings::prelude::*;
use tokio::sync::mpsc;

struct Desk {}

#[derive(Serialize, Deserialize)]
struct Reply(u32);

#[interop::hosted(Desk, name = "compat.desk")]
enum DeskMsg {
    Echo(Reply, RpcReplyPort<u32>),
    Close(String),
}

impl Actor for Desk {
    type Msg = DeskMsg;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<DeskMsg>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<DeskMsg>,
        message: DeskMsg,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        match message {
            DeskMsg::Echo(Reply(number), port) => port.send(number)?,
            DeskMsg::Close(why) => myself.stop(Some(why)),
        }
        Ok(())
    }
}

/// Passes on the texts with which its children stop.
struct Boss(mpsc::Sender<Option<String>>);

impl Actor for Boss {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorTerminated(_, _, why) = event {
            self.0.send(why).await?;
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;

    let pid = node.spawn::<HostedDesk>(()).await?;
    let down = node.monitor(&pid);
    let desk: ActorRef<DeskMsg> =
        interop::owning_ref(&node, Some("compat.desk".to_owned()), &pid).await?;
    assert_eq!(call!(desk, DeskMsg::Echo, Reply(4))?, 4);
    desk.stop_and_wait(None, None).await?;
    assert_eq!(down.await.reason, ExitReason::Normal);

    let (sender, mut heard) = mpsc::channel(1);
    let (boss, _task) = Actor::spawn(None, Boss(sender), ()).await?;
    let (_pid, desk): (_, ActorRef<DeskMsg>) =
        interop::spawn_linked(None, node.spawn::<HostedDesk>(()), boss.get_cell()).await?;
    cast!(desk, DeskMsg::Close("lunch".to_owned()))?;
    assert_eq!(heard.recv().await, Some(Some("lunch".to_owned())));

    let spawn = node.spawn::<HostedDesk>(());
    let (pid, _desk) = interop::spawn_linked::<DeskMsg>(None, spawn, boss.get_cell()).await?;
    let down = node.monitor(&pid);
    boss.stop(None);
    assert_eq!(down.await.reason, ExitReason::Killed);

    node.shutdown().await;
    Ok(())
}
