//! Process groups: workers on two nodes join one group. A caller can address one member, or all of them at once.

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

/// Prints each member that joins or leaves.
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
        // The worker joins the group as it starts. Use `groups().join` for an actor that is already running.
        node.spawn::<Worker>(()).group("workers").await?;
    }
    // Once they are connected, each node knows the other's groups.
    a.connect_to(b.name()).at(b.address().ok_or("b is not listening")?).await?;
    let groups = a.groups();
    println!("members: {:?}", groups.member_refs::<Worker>("workers"));

    // The same key selects the same worker on every node.
    for customer in ["ada", "bob", "cleo"] {
        let worker = groups.get::<Worker>("workers", Pick::ByKey(customer));
        let job = worker.work(1).await?;
        println!("{customer} is served by {}, as its job {job}", worker.pid().await?);
    }
    for (worker, answer) in groups.call_all("workers", |worker: &Pid<Worker>| worker.work(1)).await
    {
        println!("{worker} has done {} jobs", answer?);
    }
    // `cast_all` sends one message to each node, not to each member.
    println!("sent to {} nodes", groups.cast_all::<Worker>("workers", &WorkerMessage::Rest {})?);

    // An actor that exits is removed from every group.
    let gone = groups.get::<Worker>("workers", Pick::Random).pid().await?;
    let end = a.monitor(&gone);
    a.kill(&gone);
    end.await;
    println!("{} members are left", groups.member_refs::<Worker>("workers").len());
    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}

async fn start(name: &str) -> Result<Node, starlings::StartNodeError> {
    Node::builder(name).listen("127.0.0.1:0").cookie("example cookie").start().await
}
