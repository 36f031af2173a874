//! Casts expire only when their name has had no owner for 30 s, and no restart is scheduled.

use starlings::actors::DeadLetterReason;
use starlings::prelude::*;
use starlings::supervision::Backoff;
use starlings_fixtures::world::plain;
use starlings_fixtures::{secs, seeds};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{Instant, timeout};

use super::pass;

/// Crashes on every tenth number, and reports the others.
struct Importer(Sender<u32>);

#[actor(name = "test.importer", spawnable = false)]
impl Importer {
    fn init(handled: Sender<u32>) -> Self {
        Self(handled)
    }

    #[cast]
    fn import(&self, number: u32) -> Result<(), &'static str> {
        if number.is_multiple_of(10) {
            return Err("a bad record");
        }
        self.0.try_send(number).map_err(|_| "the test is over")
    }
}

/// Sequence: every instance crashes at once on an inherited cast, so no task ever sees it own the name.
#[test]
fn a_backlog_expires_30_s_after_its_last_owner_has_exited() {
    seeds(6).run(async |world| {
        let [a] = world.start(["a"], plain).await?;
        let (handled, _received) = channel(64);
        let mut letters = a.dead_letters();
        let spawn = || a.spawn::<Importer>(handled.clone()).cluster_name("importer");
        let first = spawn().await?;
        (0..10).try_for_each(|_| first.import(0))?;
        for _ in 0..5 {
            pass(secs(20)).await;
            spawn().await?;
        }
        let last_ran = Instant::now();
        assert_eq!(letters.recv().await?.reason, DeadLetterReason::NoOwner);
        assert_eq!(last_ran.elapsed().as_secs(), 30);
        Ok(())
    });
}

// promise: ref.backlog
#[test]
fn casts_wait_through_a_backoff_of_any_length() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], plain).await?;
        let (handled, mut received) = channel(64);
        let child = spec::<Importer>(handled).backoff(Backoff::new(secs(70), secs(100)));
        Supervisor::one_for_one().child(child.cluster_name("importer")).start(&a).await?;
        pass(secs(5)).await;
        let importer = b.names().get::<Importer>("importer");
        // The first casts wait in the backlog, and the later ones on their sender's node.
        (0..25).try_for_each(|number| importer.import(number))?;
        pass(secs(1)).await;
        (25..40).try_for_each(|number| importer.import(number))?;
        for number in (0..40_u32).filter(|number| !number.is_multiple_of(10)) {
            assert_eq!(timeout(secs(600), received.recv()).await?, Some(number));
        }
        Ok(())
    });
}
