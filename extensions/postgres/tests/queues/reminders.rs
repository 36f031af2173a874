//! The order of an actor's reminders, periodic reminders, and their cancellation by `clear_state`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;
use starlings_runtime::internal::services::NodeForServices;

use crate::common::{Fallible, start};
use crate::servers::PostgresServer;

#[derive(Default)]
struct Seen {
    labels: Mutex<Vec<u32>>,
    is_blocked: AtomicBool,
}

struct Agenda;

#[actor(name = "test.agenda")]
impl Agenda {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn set(&self, label: u32, cx: &mut Cx<Self>) -> JobId {
        cx.remind(&label.to_string(), Duration::ZERO, &label).await.unwrap()
    }

    #[call]
    async fn repeat(&self, label: u32, cx: &mut Cx<Self>) {
        let period = Duration::from_millis(300);
        cx.remind_every("again", period, period, &label).await.unwrap();
    }

    #[call]
    async fn due(&self, reminder: Reminder, cx: &mut Cx<Self>) {
        let seen = cx.node().extension(Seen::default);
        if seen.is_blocked.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        seen.labels.lock().push(reminder.read().unwrap());
    }
}

async fn serve(node: &Node) -> Fallible<Ref<Agenda>> {
    let reminders = Reminders::new().deliver(|agenda: Ref<Agenda>, it| agenda.due(it));
    let agendas = Keyed::<Agenda>::by(|_| ()).into_child("agendas");
    Supervisor::one_for_one().child(reminders.into_child()).child(agendas).start(node).await?;
    Ok(node.keyed("agendas").get("x"))
}

// promise: reminder.order
#[tokio::test(flavor = "multi_thread")]
async fn the_next_dispatcher_keeps_the_order_of_reminders_and_repeats_a_periodic_one() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let old = start("a@test", &server).await?;
    old.extension(Seen::default).is_blocked.store(true, Ordering::SeqCst);
    let (agenda, queue) = (serve(&old).await?, old.queue(Reminders::QUEUE));
    queue.pause().await?;
    for label in 0..29 {
        agenda.set(label).await?;
    }
    let last = agenda.set(29).await?;
    queue.resume().await?;
    until(DEADLINE, async || queue.status(last).await.unwrap().unwrap().error.is_some()).await?;
    old.shutdown_within(Duration::from_secs(2)).await;

    let new = start("b@test", &server).await?;
    serve(&new).await?.repeat(30).await?;
    let seen = new.extension(Seen::default);
    until(DEADLINE, async || seen.labels.lock().len() >= 33).await?;
    assert_eq!(seen.labels.lock()[..33], Vec::from_iter((0..30).chain([30; 3])));
    Ok(())
}

#[derive(Default, Serialize, Deserialize)]
struct Trial {}

#[actor(name = "test.trial", durable = Strict)]
impl Trial {
    #[call]
    fn begin(&self, cx: &mut Cx<Self>) {
        cx.enqueue(cx.remind("close", Duration::from_secs(3600), &()));
    }

    #[call]
    fn close(&self, cx: &mut Cx<Self>) {
        cx.clear_state();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clearing_a_state_cancels_its_reminders_with_or_without_jobs_in() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let host = || Node::builder("a@test").store(server.store());
    let trials = || Keyed::<Trial>::default().shards(1).into_child("trials");

    let node = host().jobs_in(server.store()).start().await?;
    let reminders = Reminders::new().deliver(|trial: Ref<Trial>, _| trial.close());
    Supervisor::one_for_one().child(reminders.into_child()).child(trials()).start(&node).await?;
    for key in ["a", "ab", "b"] {
        node.keyed::<Trial>("trials").get(key).begin().await?;
    }
    node.shutdown().await;

    let observer = start("b@test", &server).await?;
    for (builder, key, left) in [(host(), "a", 2), (host().jobs_in(server.store()), "b", 1)] {
        let node = builder.start().await?;
        Supervisor::one_for_one().child(trials()).start(&node).await?;
        node.keyed::<Trial>("trials").get(key).close().await?;
        assert_eq!(observer.queue(Reminders::QUEUE).jobs(JobFilter::All).await?.len(), left);
        node.shutdown().await;
    }
    Ok(())
}
