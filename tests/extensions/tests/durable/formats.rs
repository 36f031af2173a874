//! What an actor with `durable = true` has stored opens with `durable = Strict`.

use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;

use super::*;

/// A backup of `a@test`, whose queue of reminders is paused. It was written by a `Meter` with `durable = true`:
///
/// - `gas` has a total of 13: 10 from a call with the idempotency key `first`, and 3 from a `decline` with the key `second`.
///   Its reminder is overdue.
/// - `water` has a total of 1, from its reminder. Its node did not run `Reminders`, and the call timed out during its commit.
///   So the job awaits a retry, and has a memo.
const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/durable/durable-true.backup");

#[derive(Default, Serialize, Deserialize)]
struct Meter {
    total: u64,
}

#[actor(name = "stored.meter", durable = Strict)]
impl Meter {
    #[call]
    fn add(&mut self, amount: u64) -> u64 {
        self.total += amount;
        self.total
    }

    #[call]
    fn decline(&mut self, amount: u64) -> Result<(), u64> {
        self.total += amount;
        Err(self.total)
    }

    #[call]
    fn tick(&mut self) {
        self.total += 1;
    }
}

#[tokio::test(start_paused = true)]
async fn its_state_idempotency_keys_reminders_and_memos_still_work() -> Fallible {
    let folder = tempfile::tempdir()?;
    let tables = TablesConfig::voters(["a@test"]).stored_in(folder.path().join("tables"));
    tables.restore("a@test", BACKUP).await?;
    let node = Node::builder("a@test").tables(tables).start().await?;
    Supervisor::one_for_one()
        .child(Reminders::new().deliver(|meter: Ref<Meter>, _| meter.tick()).into_child())
        .child(Keyed::<Meter>::default().into_child("meters"))
        .start(&node)
        .await?;

    let [gas, water] = ["gas", "water"].map(|key| node.keyed::<Meter>("meters").get(key));
    assert_eq!(gas.add(10).idempotency_key("first").await?, 10);
    assert_eq!(gas.decline(3).idempotency_key("second").await?, Err(13));
    assert_eq!((gas.add(0).await?, water.add(0).await?), (13, 1));

    let queue = node.queue(Reminders::QUEUE);
    let jobs = queue.jobs(JobFilter::All).await?;
    assert_eq!(jobs.len(), 2);
    for job in jobs {
        queue.retry(job.info.id).await?;
    }
    queue.resume().await?;
    let is_empty = async || queue.jobs(JobFilter::All).await.unwrap().is_empty();
    starlings::until(secs(60), is_empty).await?;
    assert_eq!((gas.add(0).await?, water.add(0).await?), (14, 1));
    Ok(())
}
