//! The work of an owned child keeps its keyed owner active, even if that work is not in a mailbox.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings::Backoff;
use starlings::prelude::*;
use starlings_fixtures::world::plain;
use starlings_fixtures::{ms, secs, seeds};
use tokio::time::sleep;

#[derive(Default)]
struct Entries {
    /// While this is set, the uploader fails to start.
    is_broken: bool,
    /// The children whose `terminate` has run.
    terminated: Vec<&'static str>,
}

type Ledger = Arc<Mutex<Entries>>;

struct Album(Ledger);

#[actor(name = "test.album", spawnable = false)]
impl Album {
    fn init(ledger: Ledger) -> Self {
        Self(ledger)
    }

    #[call]
    async fn upload_during_outage(&self, cx: &mut Cx<Self>) {
        let patient = |child: ChildSpec| {
            child.transient().may_start_pending().backoff(Backoff::new(secs(1), secs(2)))
        };
        cx.child::<Uploader>(Arc::clone(&self.0), patient).await.unwrap().finish().unwrap();
    }

    #[call]
    async fn export(&self, cx: &mut Cx<Self>) {
        cx.child::<Exporter>(Arc::clone(&self.0), |child| child).await.unwrap();
    }
}

struct Uploader(Ledger);

#[actor]
impl Uploader {
    fn init(ledger: Ledger) -> Result<Self, &'static str> {
        if ledger.lock().is_broken {
            return Err("an outage");
        }
        Ok(Self(ledger))
    }

    #[cast]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    fn terminate(&mut self, _: &ExitReason) {
        self.0.lock().terminated.push("uploader");
    }
}

#[derive(Debug)]
struct Begin;

struct Exporter(Ledger);

#[actor]
impl Exporter {
    fn init(ledger: Ledger, cx: &mut Cx<Self>) -> Self {
        cx.send_after(ms(10), Begin);
        Self(ledger)
    }

    #[info]
    async fn begin(&mut self, _begin: Begin) {
        sleep(secs(30)).await;
    }

    fn terminate(&mut self, _: &ExitReason) {
        self.0.lock().terminated.push("exporter");
    }
}

#[test]
fn an_owner_stays_active_while_casts_wait_for_its_child_or_the_child_handles_an_event() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], plain).await?;
        let ledger = Ledger::default();
        let shared = Arc::clone(&ledger);
        let albums = Keyed::<Album>::by(move |_| Arc::clone(&shared)).idle(secs(5));
        Supervisor::one_for_one().child(albums.into_child("albums")).start(&a).await?;
        ledger.lock().is_broken = true;

        let albums = a.keyed::<Album>("albums");
        albums.get("holiday").upload_during_outage().await?;
        albums.get("wedding").export().await?;
        sleep(secs(25)).await;

        ledger.lock().is_broken = false;
        sleep(secs(25)).await;
        assert_eq!(ledger.lock().terminated, ["uploader", "exporter"]);
        Ok(())
    });
}
