//! The work of an owned child keeps its keyed owner active, even if that work is not in a mailbox.

use starlings::Backoff;
use starlings::prelude::*;
use starlings_fixtures::{ms, secs, seeds};
use tokio::time::sleep;

use super::host;
use super::part::{Ledger, Part};

struct Album;

#[actor(name = "test.album")]
impl Album {
    fn init(_key: String) -> Self {
        Self
    }

    #[call]
    async fn upload_during_outage(&self, ledger: Ledger, cx: &mut Cx<Self>) {
        let patient = |child: ChildSpec| {
            child.transient().may_start_pending().backoff(Backoff::new(secs(1), secs(2)))
        };
        cx.child::<Part>(ledger.plan("uploader"), patient).await.unwrap().finish().unwrap();
    }

    #[call]
    async fn export(&self, ledger: Ledger, cx: &mut Cx<Self>) {
        cx.child::<Exporter>(ledger, |child| child).await.unwrap();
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
        self.0.with(|entries| entries.terminated.push("exporter".to_owned()));
    }
}

#[test]
fn an_owner_stays_active_while_casts_wait_for_its_child_or_the_child_handles_an_event() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let albums = Keyed::<Album>::by(|key| key).idle(secs(5));
        Supervisor::one_for_one().child(albums.into_child("albums")).start(&a).await?;
        let ledger = Ledger::new();
        ledger.with(|entries| entries.broken.insert(a.name().clone()));

        let albums = a.keyed::<Album>("albums");
        albums.get("holiday").upload_during_outage(ledger).await?;
        albums.get("wedding").export(ledger).await?;
        sleep(secs(25)).await;

        ledger.with(|entries| entries.broken.clear());
        sleep(secs(25)).await;
        assert_eq!(ledger.with(|entries| entries.terminated.clone()), ["uploader", "exporter"]);
        Ok(())
    });
}
