//! Jobs and reminders commit with the state of a durable actor.

use starlings_jobs::prelude::*;

use super::*;

#[remote(name = "test.notify")]
async fn notify(_job: Job, node: &Node) {
    outside(node).effects.fetch_add(1, SeqCst);
}

#[derive(Default, Serialize, Deserialize)]
struct Parcel {
    is_stored: bool,
    has_expired: bool,
}

#[actor(name = "test.parcel", durable = Strict)]
impl Parcel {
    #[call]
    fn store(&mut self, queues: Vec<String>, cx: &mut Cx<Self>) {
        self.is_stored = true;
        cx.enqueue(cx.remind("expire", secs(300), &()));
        queues.iter().for_each(|queue| cx.enqueue(cx.node().queue(queue).add(notify, ())));
    }

    #[call]
    fn announce(&mut self, cx: &mut Cx<Self>) {
        self.is_stored = true;
        cx.enqueue(cx.node().queue("sms").add(notify, ()));
    }

    #[call]
    fn pick_up(&mut self, cx: &mut Cx<Self>) {
        cx.dequeue(cx.cancel_reminder("expire"));
        cx.clear_state();
    }

    #[call]
    fn expire(&mut self, _reminder: Reminder) {
        self.has_expired = true;
    }
}

fn children() -> Vec<ChildSpec> {
    vec![
        Reminders::new().deliver(|parcel: Ref<Parcel>, it| parcel.expire(it)).into_child(),
        Queue::new("sms").into_child(),
        Worker::of("sms").job(notify).into_child(),
        Keyed::<Parcel>::default().into_child("parcels"),
    ]
}

/// The keys of the stored parcels, and whether each has expired.
async fn stored(node: &Node) -> Fallible<Vec<(String, bool)>> {
    let all = node.keyed::<Parcel>("parcels").saved::<Parcel>().first(.., 10).await?;
    Ok(all.into_iter().map(|(key, parcel)| (key, parcel.has_expired)).collect())
}

#[test]
#[ignore = "slow"]
fn jobs_and_reminders_are_stored_with_the_state_or_not_at_all() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::File, children).await?;
        let parcel = |key| node.keyed::<Parcel>("parcels").get(key);
        let store =
            async |key, queue: &str, jobs| parcel(key).store(vec![queue.to_owned(); jobs]).await;
        store("left", "sms", 1).await?;
        store("taken", "sms", 1).await?;
        parcel("taken").pick_up().await?;
        assert_eq!(store("bad name", "", 1).await.unwrap_err().kind(), "BadMessage");
        assert_eq!(store("too many", "sms", 600).await.unwrap_err().kind(), "TooLarge");
        // Only the store can tell that these are too many queues.
        let refused = parcel("refused").store((0..300).map(|it| it.to_string()).collect()).await;
        assert_eq!(refused.unwrap_err().kind(), "Down");
        sleep(secs(5)).await;

        world.crash(&node);
        let node = world.restart(&node).await?;
        sleep(secs(330)).await;
        assert_eq!(stored(&node).await?, [("left".to_owned(), true)]);
        assert_eq!(outside(&node).effects.load(SeqCst), 2);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn many_handlers_with_jobs_never_exceed_one_transaction() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::File, children).await?;
        let parcel = node.keyed::<Parcel>("parcels").get("k");
        let calls =
            (0..12).map(|_| world.spawn(parcel.store(vec!["idle".to_owned(); 400]).into_future()));
        for call in calls.collect::<Vec<_>>() {
            call.await??;
        }
        Ok(())
    });
}

#[test]
fn another_store_than_that_of_the_state_is_refused_for_reminders_at_the_start_and_for_jobs_later() {
    seeds(1).run(async |world| {
        let others = || children().split_off(1);
        let [node] = start_with(&world, ["a"], Store::DatabaseAndTables, others).await?;
        let reminders = Supervisor::one_for_one().child(children().remove(0));
        let error = reminders.start(&node).await.unwrap_err();
        assert!(error.to_string().contains("cannot span two stores"), "{error}");
        let error = node.keyed::<Parcel>("parcels").get("k").announce().await;
        assert!(error.unwrap_err().to_string().contains("cannot span two stores"));
        assert_eq!(stored(&node).await?, []);
        Ok(())
    });
}

/// Method: the tables have as many queues as they can hold, so they refuse a job for a further one, as they do for a full queue.
#[test]
fn a_job_that_the_store_would_refuse_rolls_back_only_its_own_handler() {
    seeds(1).run(async |world| {
        let [node] = start_with(&world, ["a"], Store::File, children).await?;
        let mut count = 0;
        while node.queue(&count.to_string()).add(notify, ()).await.is_ok() {
            count += 1;
        }
        let parcel = node.keyed::<Parcel>("parcels").get("k");
        let (good, bad) =
            tokio::join!(biased; parcel.announce(), parcel.store(vec!["new".to_owned()]));
        good?;
        assert_eq!(bad.unwrap_err().kind(), "BadMessage");
        assert_eq!(stored(&node).await?, [("k".to_owned(), false)]);
        Ok(())
    });
}
