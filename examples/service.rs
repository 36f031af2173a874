//! A cluster singleton on two nodes: one till sells all tickets, and the other node takes over when it stops.

use std::error::Error;
use std::time::Duration;

use starlings::prelude::*;
#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

struct Till {
    sold: u64,
}

#[actor(name = "shop.till")]
impl Till {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self { sold: cx.handed_on_or_default()? })
    }

    #[call]
    fn sell(&mut self, cx: &mut Cx<Self>) -> String {
        self.sold += 1;
        format!("ticket {} from {}", self.sold, cx.node().name())
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        let _ = cx.hand_on(&self.sold);
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Install the signal handlers first: in a container, a signal that arrives before its handler exists is lost.
    #[cfg(unix)]
    let mut stop = signal(SignalKind::terminate())?;
    #[cfg(unix)]
    let mut interrupt = signal(SignalKind::interrupt())?;
    #[cfg(windows)]
    let mut stop = tokio::signal::windows::ctrl_close()?;
    #[cfg(windows)]
    let mut interrupt = tokio::signal::windows::ctrl_c()?;

    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, address, other, other_address] = &args[..] else {
        return Err("usage: NAME ADDRESS OTHER_NAME OTHER_ADDRESS".into());
    };
    let builder = Node::builder(name).listen(address).cookie(std::env::var("COOKIE")?);
    let builder = builder.named_values().keep_connected(other, other_address);
    let node = builder.drain_within(Duration::from_secs(5)).start().await?;

    // Wait until the other node's cluster names are known, if that node is running.
    node.ready().await;
    let child = spec::<Till>(()).cluster_name("till");
    let shop = Supervisor::one_for_one().child(child).start(&node).await?;

    let till = node.names().get::<Till>("till");
    let mut customers = tokio::time::interval(Duration::from_secs(1));
    let mut shop_ended = node.monitor(&shop);
    loop {
        tokio::select! {
            _ = customers.tick() => match till.sell().await {
                Ok(ticket) => println!("{ticket}"),
                Err(error) => println!("no ticket: {error}"),
            },
            _ = stop.recv() => break,
            _ = interrupt.recv() => break,
            down = &mut shop_ended => return Err(format!("the shop closed: {}", down.reason).into()),
        }
    }
    node.shutdown_within(Duration::from_secs(8)).await;
    Ok(())
}
