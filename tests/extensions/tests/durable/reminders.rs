//! The reminder of a durable actor ends in the commit of its handler.

use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Plan {
    periods: u64,
    refuses_until: Duration,
}

#[actor(name = "test.billed", durable = Strict)]
impl Plan {
    /// Sets or cancels the reminder, and returns the periods that were billed until then.
    #[call]
    fn schedule(&self, delay: Option<Duration>, cx: &mut Cx<Self>) -> u64 {
        match delay {
            Some(delay) => cx.enqueue(cx.remind("bill", delay, &())),
            None => cx.dequeue(cx.cancel_reminder("bill")),
        }
        self.periods
    }

    #[call]
    fn subscribe(&mut self, refusing_ms: u64, cx: &mut Cx<Self>) {
        self.refuses_until = cx.node().unix_time() + ms(refusing_ms);
        cx.enqueue(cx.remind_every("bill", secs(10), secs(10), &()));
    }

    #[call]
    fn bill(&mut self, reminder: Reminder, cx: &mut Cx<Self>) -> Result<(), String> {
        if cx.node().unix_time() < self.refuses_until {
            return Err("the card was refused".to_owned());
        }

        self.periods += 1 + reminder.missed();
        if self.periods == 7 {
            cx.dequeue(cx.cancel_reminder("bill"));
        }
        Ok(())
    }

    #[call]
    fn periods(&self) -> u64 {
        self.periods
    }
}

/// The closure begins with a query, and its worker reports the outcome a second after the handler's commit.
fn children() -> Vec<ChildSpec> {
    let reminders = Reminders::new().deliver(|plan: Ref<Plan>, reminder| async move {
        plan.periods().await?;
        let reply = plan.bill(reminder).await;
        sleep(secs(1)).await;
        reply
    });
    vec![reminders.into_child(), Keyed::<Plan>::default().shards(6).into_child("plans")]
}

fn plan(node: &Node, key: u64) -> Ref<Plan> {
    node.keyed("plans").get(key.to_string())
}

// promise: reminder.once
#[test]
fn a_crash_after_the_commit_of_its_handler_does_not_repeat_a_reminder() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::File, children).await?;
        plan(&node, 0).schedule(Some(secs(10))).await?;
        plan(&node, 1).subscribe(0).await?;
        sleep(ms(10_500)).await;
        assert_eq!(plan(&node, 0).periods().await?, 1);

        world.crash(&node);
        let node = world.restart(&node).await?;
        sleep(secs(32)).await;
        assert_eq!(plan(&node, 0).periods().await?, 1);
        assert_eq!(plan(&node, 1).periods().await?, 4);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_reminder_that_is_under_way_does_not_run_after_its_cancellation_or_replacement() {
    seeds(1).run(async |world| {
        let nodes = start_with(&world, ["a", "b", "c"], Store::Voters, children).await?;
        for node in &nodes {
            world.slow_disk(node, ms(2)..=ms(8));
        }
        let race = |key| {
            let plan = plan(&nodes[0], key);
            world.spawn(async move {
                sleep(ms(100 * key)).await;
                plan.periods().await.unwrap();
                let change = sleep(ms(990 + 3 * key));
                plan.schedule(Some(secs(1))).await.unwrap();
                change.await;
                let before = plan.schedule((key % 2 == 0).then_some(secs(600))).await.unwrap();
                sleep(secs(3)).await;
                assert_eq!(plan.periods().await.unwrap(), before, "plan {key}");
                before
            })
        };

        let mut billed = 0;
        for race in (0..40).map(race).collect::<Vec<_>>() {
            billed += race.await?;
        }
        assert!(
            (1..40).contains(&billed),
            "the changes must fall on both sides of the delivery: {billed}"
        );
        Ok(())
    });
}

#[test]
fn a_periodic_reminder_is_retried_counts_missed_occurrences_and_can_cancel_itself() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::File, children).await?;
        let (plan, queue) = (plan(&node, 0), node.queue(Reminders::QUEUE));
        plan.subscribe(10_300).await?;
        sleep(secs(15)).await;
        assert_eq!(plan.periods().await?, 1);

        queue.pause().await?;
        sleep(secs(40)).await;
        queue.resume().await?;
        sleep(secs(2)).await;
        assert_eq!(plan.periods().await?, 5);

        sleep(secs(30)).await;
        assert_eq!(plan.periods().await?, 7);
        assert!(queue.jobs(JobFilter::All).await?.is_empty());
        Ok(())
    });
}
