//! The rules of `durable = Strict`.

use starlings_jobs::prelude::*;

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Plan(u64);

#[actor(name = "test.plan", durable = Strict, sends_to(Account))]
impl Plan {
    #[call]
    fn charge(&mut self, cx: &mut Cx<Self>) -> Result<u64, String> {
        self.0 += 1;
        cx.send(&treasury(cx.node())).deposit(1);
        if outside(cx.node()).has_bug.load(SeqCst) {
            Err("declined".to_owned())
        } else {
            Ok(self.0)
        }
    }

    #[call]
    fn due(&mut self, cx: &mut Cx<Self>) -> Result<(), String> {
        self.charge(cx).map(drop)
    }

    #[call]
    fn subscribe(&self, cx: &mut Cx<Self>) {
        cx.enqueue(cx.remind("once", secs(1), &()));
        cx.enqueue(cx.remind_every("often", secs(1), secs(1000), &()));
    }

    #[call]
    fn close(&self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }
}

fn children() -> Vec<ChildSpec> {
    bank().into_iter().chain([Keyed::<Plan>::default().shards(4).into_child("plans")]).collect()
}

#[test]
fn an_error_rolls_back_and_is_remembered_as_the_reply() {
    assert_eq!(<Plan as starlings::tables::durable::Durable>::IDEMPOTENCY_SECS, 86_400);
    on_one(children, async |_, node| {
        let plan = node.keyed::<Plan>("plans").get("k");
        outside(&node).has_bug.store(true, SeqCst);
        plan.charge().await?.unwrap_err();
        plan.charge().idempotency_key("1").await?.unwrap_err();

        outside(&node).has_bug.store(false, SeqCst);
        plan.charge().idempotency_key("1").await?.unwrap_err();
        assert_eq!(plan.charge().await?, Ok(1));
        sleep(secs(1)).await;
        assert_eq!((treasury(&node).balance().await?, problems(&node, "RolledBack")), (1, 0));
        Ok(())
    });
}

#[test]
fn a_failing_reminder_commits_nothing_and_clearing_cancels_the_reminders_of_one_actor() {
    let with_reminders = || {
        let reminders = Reminders::new().deliver(|plan: Ref<Plan>, _| plan.due());
        [reminders.into_child()].into_iter().chain(children()).collect()
    };
    on_each(&[Store::File], with_reminders, async |_, node| {
        let plans = node.keyed::<Plan>("plans");
        outside(&node).has_bug.store(true, SeqCst);
        plans.get("k").subscribe().await?;
        plans.get("kept").subscribe().await?;
        sleep(secs(5)).await;

        plans.get("k").close().await?;
        outside(&node).has_bug.store(false, SeqCst);
        sleep(secs(60)).await;
        assert!(plans.saved::<Plan>().get("k").await?.is_none());
        assert_eq!(treasury(&node).balance().await?, 2);
        Ok(())
    });
}

/// A later build of [`Account`], whose cast has become a call.
#[derive(Default, Serialize, Deserialize)]
struct Declining(u64);

#[actor(name = "test.account", durable = Strict)]
impl Declining {
    #[call]
    fn note(&mut self, number: u64) -> Result<(), String> {
        self.0 = number;
        Err("declined".to_owned())
    }
}

#[test]
fn a_stored_message_whose_call_returns_an_error_stays_stored() {
    on_each(&[Store::Database], bank, async |world, node| {
        treasury(&node).tell(late(&node), 1, 1).await?;
        let later = || vec![Keyed::<Declining>::default().shards(4).into_child("late")];
        start_with(world, ["b"], Store::Database, later).await?;
        sleep(secs(20)).await;

        let listed = node.undelivered::<Account>("treasury", 10).await?;
        assert!(listed[0].error.contains("has returned an error"), "{}", listed[0].error);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_request_id_outlasts_half_an_hour_of_retries() {
    on_each(&[Store::Database], children, async |_, node| {
        for _ in 0..4 {
            assert_eq!(
                node.keyed::<Plan>("plans").get("k").charge().idempotency_key("job").await?,
                Ok(1)
            );
            sleep(secs(600)).await;
        }
        Ok(())
    });
}

#[test]
fn clearing_within_a_reminder_ends_all_reminders() {
    let with_reminders = || {
        let reminders = Reminders::new().deliver(|plan: Ref<Plan>, _| plan.close());
        [reminders.into_child()].into_iter().chain(children()).collect()
    };
    on_each(&[Store::File], with_reminders, async |_, node| {
        let plans = node.keyed::<Plan>("plans");
        plans.get("k").subscribe().await?;
        sleep(secs(5)).await;
        assert!(plans.saved::<Plan>().get("k").await?.is_none());
        assert!(
            node.queue(Reminders::QUEUE).jobs(starlings_jobs::JobFilter::All).await?.is_empty()
        );
        Ok(())
    });
}
