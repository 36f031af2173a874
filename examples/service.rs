//! A cluster singleton on two nodes: one till sells all tickets, and the other node takes over when it stops.
//!
//! It needs the crate `starlings-runner`. `README.md` has the variables with which to run it.

use std::process::ExitCode;
use std::time::Duration;

use starlings::prelude::*;
use starlings_runner::Runner;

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
async fn main() -> ExitCode {
    let till = spec::<Till>(()).cluster_name("till");
    let runner = Runner::new("shop").tree(Supervisor::one_for_one().child(till));
    let service = runner.run(async |node, mut stop| {
        let till = node.names().get::<Till>("till");
        let mut customers = tokio::time::interval(Duration::from_secs(1));
        loop {
            tokio::select! {
                _ = customers.tick() => match till.sell().await {
                    Ok(ticket) => println!("{ticket}"),
                    Err(error) => println!("no ticket: {error}"),
                },
                () = &mut stop => return std::io::Result::Ok(()),
            }
        }
    });
    service.await
}
