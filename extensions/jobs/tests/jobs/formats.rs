//! Jobs of every format stay readable forever. A new format must change neither this file nor its checks.

use std::collections::BTreeSet;

use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::JobState;
use starlings_jobs::prelude::*;

use crate::common::Log;

/// A backup of `shop@localhost`, with both queues paused. In the queue `mail`, job 1 was running, 2 is waiting with a key and a
/// high priority, 3 is dead, 4 is a cron job, and 5 is delayed for a century. The key `alice` of the kind `carts` has a reminder
/// with the value 6, which is overdue.
const FORMAT_1: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/jobs/format-1.backup");

#[remote(name = "stored.send")]
fn send(job: Job, label: u32, address: String, node: &Node) {
    assert_eq!(address, "alice@example.org");
    Log::begin(node, label, job.failures());
}

struct Cart;

#[actor(name = "stored.cart")]
impl Cart {
    fn init() -> Self {
        Self
    }

    #[call]
    fn due(&self, reminder: Reminder, cx: &mut Cx<Self>) {
        assert_eq!(reminder.name(), "expire");
        Log::begin(cx.node(), reminder.read().unwrap(), 0);
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn format_1_is_read() -> Fallible {
    let folder = tempfile::tempdir()?;
    let tables = TablesConfig::voters(["shop@localhost"]).stored_in(folder.path().join("tables"));
    tables.restore("shop@localhost", FORMAT_1).await?;
    let node = Node::builder("shop@localhost").tables(tables).start().await?;

    // These checks come before the queue starts, since it would delete the old dead job.
    let mail = node.queue("mail");
    let job = |label| mail.add(send, (label, "alice@example.org".into()));
    let keyed = mail.status(job(0).unique("second").await?).await?.unwrap();
    assert_eq!((keyed.priority, keyed.state), (Priority::High, JobState::Waiting));
    let dead = mail.dead_jobs(9).await?.remove(0);
    assert_eq!((dead.failures, dead.error.as_deref()), (1, Some("no such address")));
    let delayed = job(0).unique("fifth").await?;
    assert!(mail.status(delayed).await?.unwrap().due > keyed.due + secs(3_000_000_000));
    let declared = job(4).cron("yearly", "0 0 1 1 *", "Europe/Berlin");
    let cron = declared.clone().await?;
    assert_ne!(cron, declared.id());
    for id in [dead.id, delayed, cron] {
        assert!(mail.retry(id).await?);
    }

    let log = Log::default();
    log.install(&node);
    Supervisor::one_for_one()
        .child(Reminders::new().deliver(|cart: Ref<Cart>, it| cart.due(it)).into_child())
        .child(Keyed::<Cart>::by(|_| ()).into_child("carts"))
        .child(Queue::new("mail").into_child())
        .child(Worker::of("mail").job(send).into_child())
        .start(&node)
        .await?;
    node.queue(Reminders::QUEUE).resume().await?;
    log.until(1).await;
    assert_eq!(log.labels(), [6]);
    mail.resume().await?;
    log.until(6).await;
    assert_eq!(BTreeSet::from_iter(log.labels()), (1..=6).collect());
    Ok(())
}
