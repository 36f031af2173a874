//! What a handler commits, and what a rollback leaves.

use starlings::groups::Pick;
use starlings_pubsub::prelude::*;

use super::*;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Ending {
    Ok,
    Err,
    Panic,
    CastByRef,
    CallByPid,
    BadAddress,
    SendToPid,
    SendToGroup,
    SentCall,
    HugeState,
    HugeMessages,
    Save,
}

#[derive(Default, Serialize, Deserialize)]
struct Busy {
    count: u64,
    events: u64,
    ballast: String,
}

#[derive(Debug)]
struct Tick;

#[derive(Debug)]
struct Worked;

#[actor(name = "test.busy", durable = Strict, sends_to(Account))]
impl Busy {
    /// Changes the state, has one side effect of each sort, and then ends in the given way.
    #[call]
    fn work(&mut self, ending: Ending, cx: &mut Cx<Self>) -> Result<(), String> {
        let (node, to) = (cx.node().clone(), account(cx.node(), "payee"));
        let (shared, blocking) = (outside(&node), outside(&node));
        self.count += 1;
        cx.send(&to).deposit(1);
        cx.task(async move { shared.effects.fetch_add(1, SeqCst) });
        cx.task_blocking(move || blocking.effects.fetch_add(1, SeqCst));
        node.topic::<u64>("work").unwrap().publish(self.count).unwrap();
        let observer = node.get::<Observer>("observer");
        cx.task(async move { observer.observe() });
        cx.continue_with(Worked);
        cx.send_after(ms(100), Worked);
        match ending {
            Ending::Ok => {}
            Ending::Err => return Err("declined".to_owned()),
            Ending::Panic => panic!("a failure requested by the test"),
            Ending::CastByRef => assert!(to.note(1).is_err()),
            Ending::CallByPid => _ = cx.task(cx.pid().count().into_future()),
            Ending::SendToPid => cx.send(&Ref::<Self>::to(cx.pid())).work_unasked(ending),
            Ending::SendToGroup => {
                cx.send(&node.groups().get::<Self>("all", Pick::Random)).work_unasked(ending);
            }
            Ending::SentCall => drop(Ref::<Self>::to(cx.pid()).work(ending).send()),
            Ending::BadAddress => cx.send(&account(&node, "")).deposit(1),
            Ending::HugeState => self.ballast = "x".repeat(1 << 20),
            Ending::HugeMessages => (0..7).for_each(|_| cx.send(&to).relay("x".repeat(500_000), 0)),
            Ending::Save => drop(cx.save(&0)),
        }
        Ok(())
    }

    #[cast]
    fn work_unasked(&mut self, ending: Ending, cx: &mut Cx<Self>) -> Result<(), String> {
        self.work(ending, cx)
    }

    #[call]
    fn relay(&self, to: Ref<Self>, ending: Ending, cx: &mut Cx<Self>) {
        cx.send(&to).work_unasked(ending);
    }

    #[call]
    fn tick_soon(&mut self, cx: &mut Cx<Self>) -> String {
        cx.send_after(secs(1), Tick);
        cx.key()
    }

    #[info]
    fn ticked(&mut self, _: Tick) {
        self.count += 100;
    }

    #[info]
    fn worked(&mut self, _: Worked) {
        self.events += 1;
    }

    #[call]
    fn count(&self) -> u64 {
        self.count
    }
}

struct Observer;

#[actor]
impl Observer {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn observe(&self, cx: &mut Cx<Self>) {
        outside(cx.node()).effects.fetch_add(1, SeqCst);
    }
}

fn children() -> Vec<ChildSpec> {
    let own = [Keyed::<Busy>::default().into_child("busy"), spec::<Observer>(()).name("observer")];
    bank().into_iter().chain(own).collect()
}

fn count_events(node: &Node) -> Fallible {
    let (mut events, shared) = (node.topic::<u64>("work")?.subscribe()?, outside(node));
    node.task(async move {
        while events.next().await.is_some() {
            shared.effects.fetch_add(1, SeqCst);
        }
    });
    Ok(())
}

/// Checks that exactly this many runs of `work` have left their traces.
async fn check_commits(node: &Node, count: u64) -> Fallible {
    sleep(secs(2)).await;
    let busy = node.keyed::<Busy>("busy");
    assert_eq!(busy.get("k").count().await?, count);
    let stored = busy.saved::<Busy>().get("k").await?.unwrap_or_default();
    assert_eq!((stored.count, stored.events), (count, 2 * count));
    assert_eq!(stored_balance(node, "payee").await?, OPENING_BALANCE + i64::try_from(count)?);
    assert_eq!(outside(node).effects.load(SeqCst), 4 * count);
    Ok(())
}

#[test]
fn the_error_of_a_call_rolls_back_and_that_of_a_sent_cast_keeps_the_message_stored() {
    on_one(children, async |_, node| {
        count_events(&node)?;
        let [busy, other] = ["k", "other"].map(|key| node.keyed::<Busy>("busy").get(key));
        assert_eq!(busy.work(Ending::Ok).await?, Ok(()));
        assert_eq!(busy.work(Ending::Err).await?, Err("declined".to_owned()));
        let pid = busy.pid().await?;
        busy.work_unasked(Ending::Err)?;
        other.relay(busy.clone(), Ending::Err).await?;
        other.relay(busy.clone(), Ending::Ok).await?;
        check_commits(&node, 1).await?;
        let [message] = &*node.undelivered::<Busy>("busy", 10).await? else { panic!() };
        assert!(message.error.contains("declined") && message.discard().await?);
        check_commits(&node, 2).await?;
        assert_eq!(busy.pid().await?, pid);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_rollback_leaves_no_state_no_message_and_no_side_effect() {
    on_one(children, async |_, node| {
        count_events(&node)?;
        let busy = node.keyed::<Busy>("busy").get("k");
        busy.work(Ending::Ok).await??;
        for (ending, kind, text) in [
            (Ending::SendToPid, "BadMessage", "must have a key or a cluster name"),
            (Ending::SendToGroup, "BadMessage", "must have a key or a cluster name"),
            (Ending::SentCall, "BadMessage", "cx.send(&to)"),
            (Ending::CastByRef, "BadMessage", "cx.send(&to)"),
            (Ending::CallByPid, "BadMessage", "cx.task(async move"),
            (Ending::BadAddress, "BadMessage", "bad address"),
            (Ending::Save, "BadMessage", "must not load or save"),
            (Ending::HugeState, "TooLarge", ""),
            (Ending::HugeMessages, "TooLarge", ""),
            (Ending::Panic, "Down", "requested by the test"),
        ] {
            let error = busy.work(ending).await.unwrap_err();
            assert!(
                error.kind() == kind && error.to_string().contains(text),
                "{ending:?}: {error}"
            );
            check_commits(&node, 1).await?;
        }
        let mut letters = node.dead_letters();
        busy.work_unasked(Ending::Err)?;
        assert_eq!(letters.recv().await?.method, "work_unasked");
        assert_eq!(problems(&node, "RolledBack"), 10);
        busy.work(Ending::Ok).await??;
        check_commits(&node, 2).await?;
        // The tasks of the rollbacks do not keep the actor busy.
        let pid = busy.pid().await?;
        sleep(secs(300)).await;
        assert!(!node.is_alive(pid.any()));
        Ok(())
    });
}

#[test]
fn replies_and_side_effects_wait_for_the_store() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::Database, children).await?;
        count_events(&node)?;
        let busy = node.keyed::<Busy>("busy").get("k");
        busy.count().await?;
        world.break_database(&[&node], starlings_testing::DatabaseFault::Unreachable);
        assert_eq!(busy.work(Ending::Ok).timeout(secs(2)).await.unwrap_err().kind(), "Timeout");
        assert_eq!(outside(&node).effects.load(SeqCst), 0);
        world.heal();
        sleep(secs(5)).await;
        check_commits(&node, 1).await
    });
}

#[test]
fn reads_and_unchanged_turns_store_nothing_and_events_commit() {
    on_one(children, async |_, node| {
        let busy = node.keyed::<Busy>("busy");
        assert_eq!(busy.get("k").count().await?, 0);
        account(&node, "unknown").deposit(0).await?;
        assert_eq!(busy.get("k").tick_soon().await?, "k");
        assert_eq!(busy.saved::<Busy>().range(..).await?.count(), 0);
        assert_eq!(node.tables().keyed_states::<Account>("accounts").get("unknown").await?, None);
        sleep(secs(2)).await;
        assert_eq!(busy.saved::<Busy>().get("k").await?.unwrap().count, 100);
        Ok(())
    });
}
