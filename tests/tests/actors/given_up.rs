//! Tests of calls whose callers have stopped waiting. The clock is paused.

use std::time::Duration;

use starlings_runtime::{Actor, CallError, Cx, Node, Pid, Reply, Result, actor};
use tokio::time::{Instant, sleep, timeout};

use crate::bridge::Bridge;
use crate::fixture::{eventually, node};

const SECOND: Duration = Duration::from_secs(1);

struct Till(u32);

#[actor(name = "test.till", crate = starlings_runtime)]
impl Till {
    fn init() -> Self {
        Self(0)
    }
    #[cast]
    async fn dawdle(&self) {
        sleep(3 * SECOND).await;
    }
    #[call]
    fn sell(&mut self) -> u32 {
        self.0 += 1;
        self.0
    }
}

/// Returns two nodes, and each node's pid for a till on the second node that is busy for 3 s.
async fn busy() -> ([Node; 2], [Pid<Till>; 2], Bridge) {
    let (a, b) = (node("a@h"), node("b@h"));
    let (bridge, till) = (Bridge::between(&a, &b), b.spawn::<Till>(()).await.unwrap());
    till.dawdle().unwrap();
    let tills = [a.pid(till.any()), till];
    ([a, b], tills, bridge)
}

// promise: call.given-up: A queued call is skipped if its timeout has passed or its session is lost. Two periods do not
// count towards that timeout: the time in transit between nodes, and the time during which a caller on the same node
// has sent the call but is not awaiting it.
#[tokio::test(start_paused = true)]
async fn a_call_whose_caller_has_given_up_is_not_begun() {
    let ([_, b], [remote, local], _bridge) = busy().await;
    for till in [&remote, &local] {
        assert_eq!(till.sell().timeout(SECOND).await, Err(CallError::Timeout));
    }
    for till in [&remote, &local] {
        timeout(SECOND / 4, till.sell()).await.unwrap_err();
    }
    assert_eq!(remote.sell().await, Ok(2), "the remote call that was dropped is handled");
    assert_eq!(b.counters().read().given_up, 3);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_sent_and_never_awaited_is_carried_out_within_its_timeout() {
    let (_nodes, tills, _bridge) = busy().await;
    for till in &tills {
        drop((till.sell().send(), till.sell().timeout(SECOND).send()));
    }
    assert_eq!(tills[0].sell().await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_session_is_lost_is_not_begun() {
    let ([a, b], [remote, local], bridge) = busy().await;
    let call = remote.sell().send();
    // This request follows the call, so its reply shows that the call has arrived.
    a.on(b.name()).named::<Till>("none").await.unwrap_err();
    bridge.cut();
    assert_eq!(call.await, Err(CallError::NoConnection(b.name().clone())));
    assert_eq!((local.sell().await, b.counters().read().given_up), (Ok(1), 1));
}

#[tokio::test(start_paused = true)]
async fn the_time_that_a_call_has_waited_for_a_session_counts() {
    let ([a, b], [remote, _], bridge) = busy().await;
    bridge.freeze(&a);
    let call = remote.sell().timeout(5 * SECOND / 2).send();
    sleep(2 * SECOND).await;
    bridge.thaw(&a);
    assert_eq!(call.await, Err(CallError::Timeout));
    eventually("it has come", async || b.counters().read().given_up == 1).await;
    assert_eq!(remote.sell().await, Ok(1));
}

/// Written by hand. Sending a call to it takes 50 ms, as if the caller's thread were descheduled.
struct Clerk(Option<Reply<()>>);

enum Errand {
    Forward(Pid<Clerk>, Reply<()>),
    Hold(Reply<()>),
    IsGivenUp(Reply<Option<bool>>),
}

impl Actor for Clerk {
    type Args = ();
    type Message = Errand;

    async fn init((): (), _: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(None))
    }

    async fn handle(&mut self, errand: Errand, cx: &mut Cx<Self>) -> Result<()> {
        match errand {
            Errand::Forward(to, reply) => {
                reply.forward(to.call(Errand::Hold).timeout(600 * SECOND));
            }
            Errand::Hold(reply) => cx.defer(self.0.insert(reply)),
            Errand::IsGivenUp(reply) => reply.send(self.0.as_ref().map(Reply::is_given_up)),
        }
        Ok(())
    }

    fn method_index(errand: &Errand) -> usize {
        let until = Instant::now() + SECOND / 20;
        while matches!(errand, Errand::Forward(..)) && Instant::now() < until {}
        0
    }
}

/// Sequence: the caller's thread stalls between the start of its timeout and the sending of the call. The clock is real.
#[tokio::test]
#[ignore = "real time"]
async fn a_timeout_is_not_taken_for_a_cancellation() {
    let a = node("a@h");
    let (first, last) = (a.spawn::<Clerk>(()).await.unwrap(), a.spawn::<Clerk>(()).await.unwrap());
    let forward = || first.call(|reply| Errand::Forward(last.clone(), reply));
    assert_eq!(forward().timeout(SECOND / 5).send().await, Err(CallError::Timeout));
    for _ in 0..10 {
        assert_eq!(last.call(Errand::IsGivenUp).await, Ok(Some(false)));
    }
    timeout(SECOND / 5, forward().timeout(600 * SECOND)).await.unwrap_err();
    eventually("it is cancelled", async || last.call(Errand::IsGivenUp).await == Ok(Some(true)))
        .await;
}
