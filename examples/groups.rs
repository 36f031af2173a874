//! Process groups: workers on two nodes under one key. One of them is picked, or all are asked at once.

use starlings::prelude::*;
use starlings::{Change, GroupEvent, Pick};

/// Counts its jobs.
struct Worker(u64);

#[actor(name = "example.worker")]
impl Worker {
    fn init() -> Self {
        Self(0)
    }
    #[call]
    fn work(&mut self, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }
    #[cast]
    fn rest(&mut self) {
        self.0 = 0;
    }
}

/// Prints who comes and goes.
struct Observer;

#[actor]
impl Observer {
    fn init(group: String, cx: &mut Cx<Self>) -> Result<Self, starlings::GroupsError> {
        let (_, members) = cx.node().groups().monitor(&group, &cx.pid())?;
        println!("observer: {} members at first", members.len());
        Ok(Self)
    }
    #[info]
    fn changed(&mut self, event: GroupEvent) {
        let what = if event.change == Change::Joined { "joined" } else { "left" };
        println!("observer: {} {what} {}", event.pid, event.group);
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.spawn::<Observer>("workers".to_owned()).await?;
    for node in [&a, &b, &b] {
        // In the group from its first moment; `groups().join` does the same later.
        node.spawn::<Worker>(()).group("workers").await?;
    }
    // After this, each node knows the groups of the other.
    a.connect(b.name(), b.address().as_deref()).await?;
    let groups = a.groups();
    println!("members: {:?}", groups.members("workers"));

    // The same customer comes to the same worker, from every node.
    for customer in ["ada", "bob", "cleo"] {
        let worker = groups.pick_as::<Worker>("workers", Pick::ByKey(customer)).ok_or("nobody")?;
        println!("{customer} is served by {worker}, as its job {}", worker.work(1).await?);
    }
    for (worker, answer) in groups.call_all("workers", |worker: &Pid<Worker>| worker.work(1)).await
    {
        println!("{worker} has done {} jobs", answer?);
    }
    // One message for each node, not for each member.
    println!("{} nodes may rest", groups.cast_all::<Worker>("workers", &WorkerMessage::Rest {})?);

    // An actor that ends leaves every group.
    let gone = groups.pick("workers", Pick::Random).ok_or("nobody")?;
    let end = a.monitor(&gone);
    a.kill(&gone);
    end.await;
    println!("{} members are left", groups.snapshot("workers").len());
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}

async fn start(name: &str) -> Result<Node, starlings::StartNodeError> {
    Node::builder(name).listen("127.0.0.1:0").cookie("example cookie").start().await
}
