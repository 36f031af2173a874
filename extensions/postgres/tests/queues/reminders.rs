//! The order of an actor's reminders, and periodic reminders.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;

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
