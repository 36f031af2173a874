//! A call that a handler has had is not sent again, and a forwarded call has its caller's deadline and cancellation.

use std::time::Duration;

use starlings::NodeBuilder;
use starlings::actors::CallError;
use starlings::prelude::*;
use starlings_fixtures::{secs, seeds};
use tokio::time::{Instant, timeout};

use super::pass;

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

    #[cast]
    async fn dawdle(&self, time: Duration) {
        pass(time).await;
    }

    #[call]
    fn serve(&self, reply: Reply<bool>) {
        let is_given_up = reply.is_given_up();
        reply.send(is_given_up);
    }

    #[call]
    fn take_runs(&mut self) -> u32 {
        std::mem::take(&mut self.runs)
    }

    #[call]
    fn awaited(&self) -> usize {
        self.held.iter().filter(|reply| !reply.is_given_up()).count()
    }
}

async fn host(builder: NodeBuilder) -> Result<Node, Box<dyn std::error::Error>> {
    let node = builder.spawnable::<Desk>().start().await?;
    node.ready().await;
    Ok(node)
}

// promise: message.once
#[test]
fn an_error_from_a_handler_is_not_retried_and_reaches_the_caller_of_a_pid_unchanged() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let dead = a.spawn::<Desk>(String::new()).await?;
        a.stop_within(&dead, ExitReason::Normal, secs(1)).await;
        let desk = a.spawn::<Desk>(String::new()).cluster_name("desk").await?;
        pass(secs(5)).await;
        for node in [&a, &b] {
            let pid: Pid<Desk> = node.pid(desk.any());
            let desk = node.names().get::<Desk>("desk");
            let forwarded = desk.pass(vec![dead.clone()], None).await;
            assert_eq!(forwarded, Err(RefError::Call(CallError::Down(ExitReason::NoProc))));
            assert!(!desk.fail(CallError::Overloaded).await.unwrap_err().is_retry_safe());
            assert_eq!(desk.take_runs().await?, 2);

            let down = CallError::Down(ExitReason::NoProc);
            let fail = |desk: &Pid<Desk>| desk.fail(CallError::NoProc);
            assert_eq!(node.names().via("desk").call(fail).await, Err(down));
            assert_eq!(pid.take_runs().await?, 1);
            for error in [CallError::NoProc, CallError::Overloaded] {
                assert_eq!(pid.fail(error.clone()).await, Err(error));
            }
            pid.take_runs().await?;
        }
        Ok(())
    });
}

/// Runs `check` with the first desk, the path behind it, and the last desk, for each way to place three on two nodes.
fn on_each_path(check: impl AsyncFn(&Pid<Desk>, Vec<Pid<Desk>>, &Pid<Desk>) + Sync) {
    seeds(1).run(async |world| {
        let nodes = world.start(["a", "b"], host).await?;
        for places in 0..8 {
            let mut path = Vec::new();
            for hop in 0..3 {
                let on = nodes[0].on(nodes[places >> hop & 1].name());
                path.push(on.spawn::<Desk>(String::new()).await?);
            }
            let (first, last) = (path.pop().unwrap(), path[0].clone());
            check(&first, path, &last).await;
        }
        Ok(())
    });
}

#[test]
fn a_dropped_call_is_given_up_behind_any_number_of_hops() {
    on_each_path(async |first, path, last| {
        for within in [None, Some(secs(600))] {
            let mut call = first.pass(path.clone(), within).timeout(secs(600)).send();
            timeout(secs(20), &mut call).await.unwrap_err();
            assert_eq!(last.awaited().await, Ok(1));
            drop(call);
            pass(secs(1)).await;
            assert_eq!(last.awaited().await, Ok(0));
        }
    });
}

#[test]
fn a_forwarded_call_has_the_deadline_of_its_caller_even_if_nobody_awaits_it() {
    on_each_path(async |first, path, last| {
        let began = Instant::now();
        let late = first.pass(path.clone(), None).timeout(secs(60)).await;
        assert_eq!((late, began.elapsed().as_secs()), (Err(CallError::Timeout), 60));
        drop(first.pass(path, None).timeout(secs(60)).send());
        for (time, awaited) in [(59, 1), (2, 0)] {
            pass(secs(time)).await;
            assert_eq!(last.awaited().await, Ok(awaited));
        }
    });
}

#[test]
fn the_timeout_of_a_forwarded_call_wins_over_the_deadline_of_its_caller() {
    on_each_path(async |first, path, last| {
        assert_eq!(first.pass(path, Some(secs(60))).await, Err(CallError::Timeout));
        for (time, awaited) in [(50, 1), (10, 0)] {
            pass(secs(time)).await;
            assert_eq!(last.awaited().await, Ok(awaited));
        }
    });
}

#[test]
fn a_forwarded_call_is_given_up_when_the_node_of_its_caller_is_lost() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let first = a.on(b.name()).spawn::<Desk>(String::new()).await?;
        let last = b.spawn::<Desk>(String::new()).await?;
        let _call = first.pass(vec![last.clone()], None).timeout(secs(600)).send();
        pass(secs(10)).await;
        assert_eq!(last.awaited().await, Ok(1));
        world.kill(&a);
        pass(secs(30)).await;
        assert_eq!(last.awaited().await, Ok(0));
        Ok(())
    });
}

#[test]
fn a_call_that_is_dropped_while_it_is_queued_behind_a_hop_is_still_handled() {
    on_each_path(async |first, path, last| {
        for within in [None, Some(secs(600))] {
            last.dawdle(secs(3)).unwrap();
            timeout(secs(1), first.pass(path.clone(), within)).await.unwrap_err();
            pass(secs(3)).await;
            assert_eq!((last.take_runs().await, last.awaited().await), (Ok(1), Ok(0)));
        }
    });
}

#[test]
fn a_forwarded_call_is_still_handled_when_the_session_of_its_caller_is_lost() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let first = a.on(b.name()).spawn::<Desk>(String::new()).await?;
        let last = b.spawn::<Desk>(String::new()).await?;
        last.dawdle(secs(3))?;
        for within in [None, Some(secs(600))] {
            drop(first.pass(vec![last.clone()], within).send());
        }
        pass(secs(1)).await;
        world.reset(&a, &b);
        assert_eq!(last.take_runs().await, Ok(2));
        Ok(())
    });
}

// promise: call.given-up
#[test]
fn a_local_call_that_is_awaited_after_its_timeout_is_not_given_up_before_that() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let desk = a.spawn::<Desk>(String::new()).await?;
        desk.dawdle(secs(8))?;
        let call = desk.serve().send();
        pass(secs(10)).await;
        assert_eq!(call.await, Ok(false));
        Ok(())
    });
}
