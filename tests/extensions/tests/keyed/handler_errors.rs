//! A call that a keyed actor's handler has had is not sent again.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::actors::CallError;
use starlings::keyed::{Keyed, KeyedError};
use starlings::prelude::*;
use starlings_fixtures::{secs, seeds};
use tokio::time::sleep;

#[derive(Default)]
struct Desk {
    runs: u32,
    held: Vec<Reply<()>>,
}

#[actor(name = "test.desk")]
impl Desk {
    fn init(_key: String) -> Self {
        Self::default()
    }

    #[call]
    fn fail(&mut self, error: CallError, reply: Reply<()>) {
        self.runs += 1;
        reply.fail(error);
    }

    /// Forwards the call along `path`, whose last actor holds the reply.
    #[call]
    fn pass(&mut self, mut path: Vec<Pid<Self>>, within: Option<Duration>, reply: Reply<()>) {
        self.runs += 1;
        let Some(next) = path.pop() else { return self.held.push(reply) };
        let call = next.pass(path, None);
        reply.forward(if let Some(within) = within { call.timeout(within) } else { call });
    }

    #[call]
    fn take_runs(&mut self) -> u32 {
        std::mem::take(&mut self.runs)
    }
}

async fn host(builder: NodeBuilder) -> Result<Node, Box<dyn std::error::Error>> {
    let node = builder.spawnable::<Desk>().start().await?;
    node.ready().await;
    Ok(node)
}

// promise: message.once
#[test]
fn an_error_from_a_handler_is_not_retried() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let dead = a.spawn::<Desk>(String::new()).await?;
        a.stop_within(&dead, ExitReason::Normal, secs(1)).await;
        Supervisor::one_for_one()
            .child(Keyed::<Desk>::by(|key| key).into_child("desks"))
            .start(&a)
            .await?;
        sleep(secs(5)).await;
        for (node, key) in [(&a, "one"), (&b, "two")] {
            let kind = node.keyed::<Desk>("desks");
            // The first call to a key on another node is relayed by its host.
            let desk = kind.get(key);
            let forwarded = desk.pass(vec![dead.clone()], None).await;
            assert_eq!(forwarded, Err(RefError::Call(CallError::Down(ExitReason::NoProc))));
            assert!(!desk.fail(CallError::Overloaded).await.unwrap_err().is_retry_safe());
            assert_eq!(desk.take_runs().await?, 2);

            let down = CallError::Down(ExitReason::NoProc);
            let fail = |desk: &Pid<Desk>| desk.fail(CallError::NoProc);
            assert_eq!(kind.via(key).call(fail).await, Err(KeyedError::Call(down)));
            assert_eq!(desk.take_runs().await?, 1);
        }
        Ok(())
    });
}
