//! A plain ractor actor gets a Starlings pid, so that it can be linked, monitored, named and added to a group.

use starlings::interop::{self, ractor};
use std::time::Duration;

use starlings::prelude::*;
use starlings::until;

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

/// The time limit for each wait in this example.
const SOON: Duration = Duration::from_secs(10);

/// An ordinary ractor actor, which knows nothing about Starlings.
struct Printer;

enum Job {
    Print(String),
    Printed(RpcReplyPort<Vec<String>>),
    Jam,
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl Actor for Printer {
    type Msg = Job;
    type State = Vec<String>;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Job>, (): ()) -> Result<Vec<String>, ActorProcessingErr> {
        Ok(Vec::new())
    }

    async fn handle(
        &self,
        _: ActorRef<Job>,
        job: Job,
        printed: &mut Vec<String>,
    ) -> Result<(), ActorProcessingErr> {
        match job {
            Job::Print(text) => printed.push(text),
            Job::Printed(reply) => drop(reply.send(printed.clone())),
            Job::Jam => return Err("paper jam".into()),
        }
        Ok(())
    }
}

/// A Starlings actor that links to a printer, and records why the printer exited.
struct Clerk(Option<ExitReason>);

#[actor]
impl Clerk {
    fn init(printer: AnyPid, cx: &mut Cx<Self>) -> Self {
        cx.trap_exits(true);
        cx.link(&printer);
        Self(None)
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.0 = Some(exit.reason);
    }

    #[call]
    fn heard(&self) -> Option<ExitReason> {
        self.0.clone()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("office@localhost").start().await?;
    let (printer, inside) = interop::spawn(&node, Printer, ()).await?;
    println!("the ractor actor has the pid {printer}");

    // The actor can be reached by its pid and by ractor's `ActorRef`. Messages are ordered only within each path.
    printer.cast(Job::Print("by pid".to_owned()))?;
    let printed = async || ractor::call!(inside, Job::Printed).is_ok_and(|it| it == ["by pid"]);
    until(SOON, printed).await?;

    node.register("printer", &printer)?;
    node.groups().join("printers", &printer)?;
    assert_eq!(node.groups().members("printers").len(), 1);

    let clerk = node.spawn::<Clerk>(printer.clone().into()).await?;
    let end = node.monitor(&printer);
    printer.cast(Job::Jam)?;
    let down = end.await;
    println!("the printer is down: {}", down.reason);
    let jammed = ExitReason::error("paper jam");
    assert_eq!(down.reason, jammed);
    until(SOON, async || clerk.heard().await == Ok(Some(jammed.clone()))).await?;
    assert_eq!(node.whereis("printer"), None);
    until(SOON, async || node.groups().members("printers").is_empty()).await?;

    // An actor that ractor has started can be adopted. Killing its pid then stops it.
    let (other, _task) = Actor::spawn(None, Printer, ()).await?;
    let adopted = interop::adopt(&node, other.clone()).await?;
    node.kill(&adopted);
    other.wait(None).await?;
    println!("killed by its pid: {:?}", other.get_status());

    node.shutdown().await;
    Ok(())
}
