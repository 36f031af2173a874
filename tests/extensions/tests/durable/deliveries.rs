//! The calls that the closure of `deliver` may make to a durable actor, and cancellations during a delivery.

use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Meter {
    total: u64,
}

#[actor(name = "test.delivered", durable = Strict)]
impl Meter {
    #[call]
    fn schedule(&self, cx: &mut Cx<Self>) {
        cx.enqueue(cx.remind("add", secs(1), &()));
    }

    #[cast]
    fn cancel(&self, cx: &mut Cx<Self>) {
        cx.dequeue(cx.cancel_reminder("add"));
    }

    #[call]
    fn subscribe(&self, cx: &mut Cx<Self>) {
        cx.enqueue(cx.remind_every("add", ms(100), ms(100), &()));
    }

    #[call]
    fn cancel_in_task(&self, cx: &mut Cx<Self>) {
        let cancel = cx.cancel_reminder("add");
        cx.task(async move { assert!(cancel.await.unwrap()) });
    }

    #[call]
    fn add(&mut self, amount: u64) {
        self.total += amount;
    }

    #[call]
    #[local]
    fn fail_once(&mut self, _reminder: Reminder, cx: &mut Cx<Self>) -> std::io::Result<()> {
        if !outside(cx.node()).has_bug.swap(true, SeqCst) {
            return Err(std::io::Error::other("not yet"));
        }
        self.total += 1;
        Ok(())
    }

    #[call]
    fn take(&mut self) -> u64 {
        std::mem::take(&mut self.total)
    }

    #[call]
    fn total(&self) -> u64 {
        self.total
    }

    #[call]
    fn wipe(&self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }

    #[call]
    #[local]
    fn raise_locally(&mut self) {
        self.total += 1;
    }

    #[call]
    fn raise(&mut self, amount: u64) -> u64 {
        self.total += amount;
        self.total
    }
}

fn meters() -> Vec<ChildSpec> {
    vec![Keyed::<Meter>::default().shards(1).into_child("meters")]
}

async fn start(world: &World, reminders: Reminders) -> Fallible<Node> {
    let children = move || [vec![reminders.clone().into_child()], meters()].concat();
    let [node] = start_with(world, ["a"], Store::File, children).await?;
    Ok(node)
}

/// Delivers one reminder, and checks the total that results.
fn check_total(reminders: &Reminders, expected: u64) {
    seeds(1).run(async |world| {
        let node = start(&world, reminders.clone()).await?;
        let meter: Ref<Meter> = node.keyed("meters").get("gas");
        meter.schedule().await?;
        sleep(secs(6)).await;

        let jobs = node.queue(Reminders::QUEUE).jobs(JobFilter::All).await?;
        assert!(jobs.is_empty(), "{jobs:?}");
        assert_eq!(meter.total().await?, expected);
        Ok(())
    });
}

#[test]
fn all_concurrent_calls_of_a_delivery_take_effect() {
    seeds(1).run(async |world| {
        let reminders = Reminders::new().deliver(|meter: Ref<Meter>, _| async move {
            tokio::try_join!(meter.raise(1).into_future(), meter.raise(10).into_future()).map(drop)
        });
        let node = start(&world, reminders).await?;
        let meter: Ref<Meter> = node.keyed("meters").get("gas");
        meter.schedule().await?;
        sleep(secs(6)).await;
        assert_eq!(meter.raise(0).await?, 11);
        Ok(())
    });
}

#[test]
fn after_a_crash_a_closure_does_not_pass_the_same_reply_on_again() {
    seeds(1).run(async |world| {
        let paid = Arc::new(AtomicU64::new(0));
        let payee = Arc::clone(&paid);
        let reminders = Reminders::new().deliver(move |meter: Ref<Meter>, _| {
            let payee = Arc::clone(&payee);
            async move {
                payee.fetch_add(meter.take().await?, SeqCst);
                sleep(secs(2)).await;
                Ok(())
            }
        });
        let node = start(&world, reminders).await?;
        let meter: Ref<Meter> = node.keyed("meters").get("gas");
        meter.add(10).await?;
        meter.schedule().await?;
        sleep(secs(2)).await;

        world.crash(&node);
        let node = world.restart(&node).await?;
        sleep(secs(34)).await;
        assert!(node.queue(Reminders::QUEUE).jobs(JobFilter::All).await?.is_empty());
        assert_eq!(paid.load(SeqCst), 10);
        Ok(())
    });
}

#[test]
fn the_reply_to_a_reminder_need_not_be_serializable() {
    let reminders =
        Reminders::new().deliver(|meter: Ref<Meter>, reminder| meter.fail_once(reminder));
    check_total(&reminders, 1);
}

#[test]
fn a_cancellation_stops_a_delivery_that_has_not_reached_its_actor() {
    let reminders = Reminders::new().deliver(|meter: Ref<Meter>, _| async move {
        meter.cancel().unwrap();
        sleep(secs(3)).await;
        Ok(meter.add(1).idempotency_key("first").await)
    });
    check_total(&reminders, 0);
}

#[test]
fn a_periodic_reminder_stays_cancelled_if_a_task_cancels_it_during_a_delivery() {
    seeds(1).run(async |world| {
        let reminders = Reminders::new().deliver(|meter: Ref<Meter>, _| meter.add(1));
        let node = start(&world, reminders).await?;
        world.slow_disk(&node, ms(4)..=ms(4));
        let meter: Ref<Meter> = node.keyed("meters").get("gas");

        for delay in (96..120).step_by(2) {
            let until_cancellation = sleep(ms(delay));
            meter.subscribe().await?;
            until_cancellation.await;
            meter.cancel_in_task().await?;
            sleep(ms(200)).await;
            assert!(
                node.queue(Reminders::QUEUE).jobs(JobFilter::All).await?.is_empty(),
                "{delay} ms"
            );
        }
        Ok(())
    });
}

#[test]
fn a_local_or_idempotent_call_ends_its_reminder() {
    for is_local in [true, false] {
        let reminders = Reminders::new().deliver(move |meter: Ref<Meter>, _| async move {
            if is_local {
                meter.raise_locally().await?;
            } else {
                let key = format!("{:?}", tokio::time::Instant::now());
                meter.raise(1).idempotency_key(&key).await.unwrap();
            }
            Ok(Err::<(), _>("a later step has failed"))
        });
        seeds(1).run(async |world| {
            let node = start(&world, reminders.clone()).await?;
            let meter: Ref<Meter> = node.keyed("meters").get("gas");
            meter.schedule().await?;
            sleep(secs(6)).await;
            assert_eq!(meter.raise(0).await?, 1);
            Ok(())
        });
    }
}

#[test]
fn on_a_host_without_reminders_a_reminder_waits() {
    seeds(1).run(async |world| {
        let reminders = Reminders::new()
            .deliver(|meter: Ref<Meter>, _| async move { meter.raise(1).await.map(drop) });
        let node = start(&world, reminders.clone()).await?;
        node.queue(Reminders::QUEUE).pause().await?;
        node.keyed::<Meter>("meters").get("gas").schedule().await?;
        node.shutdown().await;

        let child = reminders.into_child();
        let own = child.clone();
        let [node] = start_with(&world, ["a"], Store::File, move || vec![own.clone()]).await?;
        let [host] = start_with(&world, ["b"], Store::File, meters).await?;
        node.queue(Reminders::QUEUE).resume().await?;
        sleep(secs(20)).await;
        let meter = host.keyed::<Meter>("meters").get("gas");
        assert!(meter.raise(0).await? == 0 && problems(&node, "Undelivered") > 0);

        Supervisor::one_for_one().child(child).start(&host).await?;
        sleep(secs(20)).await;
        assert_eq!(meter.raise(0).await?, 1);
        Ok(())
    });
}

#[test]
fn clearing_a_state_on_a_host_without_reminders_cancels_them() {
    seeds(1).run(async |world| {
        let reminders = Reminders::new().deliver(|meter: Ref<Meter>, _| meter.raise_locally());
        let node = start(&world, reminders.clone()).await?;
        node.queue(Reminders::QUEUE).pause().await?;
        for key in ["gas", "gasoline"] {
            node.keyed::<Meter>("meters").get(key).schedule().await?;
        }
        node.shutdown().await;

        let [node] = start_with(&world, ["a"], Store::File, meters).await?;
        let kind = node.keyed::<Meter>("meters");
        kind.get("gas").wipe().await?;
        // Waking a reminder, as the dispatcher does, must not revive it.
        for job in node.queue(Reminders::QUEUE).jobs(JobFilter::All).await? {
            node.queue(Reminders::QUEUE).retry(job.info.id).await?;
        }

        Supervisor::one_for_one().child(reminders.into_child()).start(&node).await?;
        node.queue(Reminders::QUEUE).resume().await?;
        sleep(secs(6)).await;
        assert_eq!(kind.get("gas").raise(0).await?, 0);
        assert_eq!(kind.get("gasoline").raise(0).await?, 1);
        assert!(node.queue(Reminders::QUEUE).jobs(JobFilter::All).await?.is_empty());
        Ok(())
    });
}
