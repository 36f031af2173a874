//! An unchanged ractor actor is spawned on another node, and then fails over as a cluster singleton.

use starlings::interop::{self, ractor};
use starlings::prelude::*;

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, call, cast};

/// The time limit for each wait in this example.
/// An ordinary ractor actor. Its argument is its number of sheets.
struct Printer;

// This attribute is the only change. It writes `HostedPrinter`, the actor type that Starlings runs.
#[interop::hosted(Printer, name = "example.printer")]
enum Job {
    Print(String),
    SheetsLeft(RpcReplyPort<u32>),
    Jam,
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl Actor for Printer {
    type Msg = Job;
    type State = u32;
    type Arguments = u32;

    async fn pre_start(&self, _: ActorRef<Job>, sheets: u32) -> Result<u32, ActorProcessingErr> {
        Ok(sheets)
    }

    async fn handle(
        &self,
        _: ActorRef<Job>,
        job: Job,
        sheets: &mut u32,
    ) -> Result<(), ActorProcessingErr> {
        match job {
            Job::Print(text) => {
                println!("printing: {text}");
                *sheets -= 1;
            }
            Job::SheetsLeft(reply) => drop(reply.send(*sheets)),
            Job::Jam => return Err("paper jam".into()),
        }
        Ok(())
    }
}

async fn start(name: &str) -> Result<Node, Box<dyn std::error::Error>> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    Ok(builder.spawnable::<HostedPrinter>().start().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.connect_to(b.name()).at(b.address().ok_or("b is not listening")?).await?;

    // The pid of a hosted actor has a method for each variant.
    let pid = a.on(b.name()).spawn::<HostedPrinter>(10).await?;
    pid.print("a page from another node".to_owned())?;
    assert_eq!(pid.sheets_left().await?, 9);

    let monitor = a.monitor(&pid);
    pid.jam()?;
    let down = monitor.await;
    println!("{pid} is down: {}", down.reason);
    assert_eq!(down.reason, ExitReason::error("paper jam"));

    // The singleton runs on `b`, which starts it first, and `a` is its standby.
    for (node, sheets) in [(&b, 100), (&a, 200)] {
        let child = spec::<HostedPrinter>(sheets).cluster_name("printer");
        Supervisor::one_for_one().child(child).start(node).await?;
        a.names().get::<HostedPrinter>("printer").pid().await?;
    }

    // Existing ractor code gets a plain `ActorRef`.
    let printer: ActorRef<Job> = interop::actor_ref(&a, None, a.names().get("printer")).await?;
    cast!(printer, Job::Print("a page before the failover".to_owned()))?;
    assert_eq!(call!(printer, Job::SheetsLeft)?, 99);

    b.shutdown().await;
    cast!(printer, Job::Print("a page after the failover".to_owned()))?;
    assert_eq!(call!(printer, Job::SheetsLeft)?, 199);
    println!("the same `ActorRef` has reached the new instance on {}", a.name());

    a.shutdown().await;
    Ok(())
}
