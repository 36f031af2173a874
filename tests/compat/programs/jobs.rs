//! The API of `starlings-jobs` in 0.1.3.

use std::time::{Duration, SystemTime};

use starlings::prelude::*;
use starlings::until;
use starlings_jobs::prelude::*;
use starlings_jobs::{Cancel, Due, JobInfo, JobState, NewJob, PoolError, PoolHandle, QueueHandle};

const HOUR: Duration = Duration::from_secs(3600);

#[remote(name = "compat.book")]
async fn book(job: Job, order: u64, cents: i64, node: &Node) -> Result<(), TableError> {
    let _: (u32, JobId, &str, u32, u32) =
        (job.run(), job.id(), job.queue(), job.attempt(), job.failures());
    job.progress(0.5);
    let bookings = node.open_table::<u64, i64>("bookings").await?;
    node.transaction(|tx| tx.finish(&job).and_then(|()| tx.put(&bookings, &order, &cents))).await
}

#[remote(name = "compat.fail")]
fn fail(_job: Job) -> Result<(), String> {
    Err("no".into())
}

#[remote(name = "compat.double")]
fn double(number: u32) -> u32 {
    2 * number
}

struct Cart(Option<u32>);

#[actor(name = "compat.cart")]
impl Cart {
    fn init() -> Self {
        Self(None)
    }
    #[call]
    async fn set(&self, cx: &mut Cx<Self>) {
        cx.remind("never", SystemTime::now() + HOUR, &0_u32).await.unwrap();
        assert!(cx.cancel_reminder("never").await.unwrap());
        cx.remind("soon", Due::After(Duration::ZERO), &7_u32).await.unwrap();
    }
    #[call]
    fn due(&mut self, reminder: Reminder) {
        assert!(reminder.name() == "soon" && reminder.due() <= SystemTime::now());
        self.0 = reminder.read().ok();
    }
    #[call]
    fn value(&self) -> Option<u32> {
        self.0
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("shop@compat").start().await?;
    let outer = Node::builder("gate@compat").start().await?;
    Supervisor::one_for_one()
        .child(Queue::new("work").limit(5).rate(100, HOUR).into_child())
        .child(Worker::of("work").job(book).job(fail).slots(2).shutdown(HOUR).into_child())
        .child(Pool::new("numbers").shutdown(HOUR).into_child())
        .child(Gateway::on(outer.clone()).queues(["work"]).pools(["numbers"]).into_child())
        .child(Worker::of_pool("numbers").function(double).into_child())
        .child(Reminders::new().deliver(|cart: Ref<Cart>, it| cart.due(it)).slots(4).into_child())
        .child(Keyed::<Cart>::by(|_| ()).into_child("carts"))
        .start(&node)
        .await?;
    let _ = Worker::of("work").job(book).through("gate@compat").into_child();

    let queue: QueueHandle = node.queue("work");
    queue.pause().await?;
    let job: NewJob =
        queue.add(book, (1, 250)).priority(Priority::High).unique("first").timeout(HOUR);
    assert_eq!(node.transaction(|tx| tx.enqueue(&job)).await?, job.id());
    assert_eq!(job.id().to_string().parse::<JobId>()?, job.id());
    let failing = queue.add(fail, ()).max_failures(1).await?;
    queue.add(fail, ()).after(HOUR).replace("later").await?;
    queue.add(fail, ()).at(SystemTime::now() + HOUR).replace("later").await?;
    queue.add(fail, ()).cron("yearly", "0 0 1 1 *", "Europe/Berlin").await?;
    let cancel: Cancel = queue.cancel_key("later");
    assert!(node.transaction(|tx| tx.cancel(&cancel)).await? && queue.cancel_cron("yearly").await?);
    queue.resume().await?;

    until(HOUR, async || queue.status(job.id()).await.unwrap().is_none()).await?;
    until(HOUR, async || queue.dead_jobs(9).await.unwrap().len() == 1).await?;
    let JobInfo { id, function, priority, state, due, attempts, failures, error, .. } =
        queue.status(failing).await?.unwrap();
    assert_eq!(
        (id, &*function, priority, state),
        (failing, "compat.fail", Priority::Normal, JobState::Dead)
    );
    assert_eq!((attempts, failures, error.as_deref()), (1, 1, Some("no")));
    assert!(
        due <= SystemTime::now() && queue.retry(failing).await? && queue.cancel(failing).await?
    );
    assert!(matches!(node.queue("").pause().await, Err(JobError::BadName(_))));
    assert_eq!(node.queue(Reminders::QUEUE).name(), "starlings.reminders");

    let pool: PoolHandle = node.pool("numbers");
    assert_eq!(pool.run(double, 21).timeout(HOUR).await?, 42);
    assert!(PoolError::Overloaded.is_retry_safe() && JobError::Stale.is_retry_safe());

    let cart = node.keyed::<Cart>("carts").get("alice");
    cart.set().await?;
    until(HOUR, async || cart.value().await.unwrap() == Some(7)).await?;
    Ok(())
}
