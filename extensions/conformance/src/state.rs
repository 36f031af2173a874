//! Checks of saved state.

use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings_jobs::prelude::*;
use starlings_jobs::{Cancel, NewJob};
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};

use crate::{Checked, DEADLINE, Fixture, Link, Suite, ensure, eventually};

/// An actor whose state is a text.
#[derive(Debug)]
pub(crate) struct Note(Option<String>);

/// Makes a handler wait for a signal, and then save.
#[derive(Debug)]
struct SaveLater {
    signal: Arc<Notify>,
    began: oneshot::Sender<()>,
    outcome: oneshot::Sender<Result<(), TableError>>,
}

/// Makes a handler commit a state together with changes of jobs.
#[derive(Debug)]
pub(crate) struct Commit {
    pub(crate) text: &'static str,
    pub(crate) add: Option<NewJob>,
    pub(crate) cancel: Option<Cancel>,
    pub(crate) finish: Option<Job>,
    pub(crate) outcome: oneshot::Sender<Result<(), TableError>>,
}

#[actor(name = "starlings.conformance.note")]
impl Note {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?))
    }

    #[call]
    fn loaded(&self) -> Option<String> {
        self.0.clone()
    }

    #[call]
    async fn save(&self, text: String, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.save(&text).await
    }

    #[call]
    async fn remove(&self, cx: &mut Cx<Self>) -> Result<(), TableError> {
        cx.remove_saved().await
    }

    #[call]
    fn forbid_stale_answers(&self, cx: &mut Cx<Self>) {
        cx.max_staleness(Duration::ZERO);
    }

    #[info]
    async fn save_later(&self, order: SaveLater, cx: &mut Cx<Self>) {
        let _ = order.began.send(());
        order.signal.notified().await;
        let _ = order.outcome.send(cx.save("stale").await);
    }

    #[info]
    async fn commit(&self, order: Commit, cx: &mut Cx<Self>) {
        let commit = cx.transaction(|tx| {
            tx.save(&order.text.to_owned())?;
            order.add.as_ref().map(|job| tx.enqueue(job)).transpose()?;
            order.cancel.as_ref().map(|cancel| tx.cancel(cancel)).transpose()?;
            order.finish.as_ref().map_or(Ok(()), |job| tx.finish(job))
        });
        let outcome = commit.await;
        let _ = order.outcome.send(outcome);
    }
}

#[derive(Debug)]
struct Number;

#[actor]
impl Number {
    async fn init(cx: &mut Cx<Self>) -> Result<Self, TableError> {
        cx.saved::<[u64; 30]>().await.map(|_| Self)
    }
}

/// Starts an instance. An earlier one that was spawned by this function keeps running, without the name.
pub(crate) async fn note(node: &Node, name: &str) -> Checked<Pid<Note>> {
    let note = node.spawn::<Note>(()).cluster_name(name).timeout(DEADLINE).await?;
    node.names().unregister(name).await?;
    Ok(note)
}

pub(crate) async fn save(note: &Pid<Note>, text: &str) -> Checked<Result<(), TableError>> {
    Ok(note.save(text.to_owned()).timeout(DEADLINE).await?)
}

pub(crate) async fn stored(node: &Node, name: &str) -> Checked<Option<String>> {
    eventually("a read of a state", async || node.tables().singleton_states().get(name).await.ok())
        .await
}

pub(crate) async fn a_replaced_instance_neither_saves_nor_answers(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let node = suite.one.clone();
    let first = note(&node, "replaced").await?;
    save(&first, "first").await??;
    let signal = Arc::new(Notify::new());
    let (began, has_begun) = oneshot::channel();
    let (outcome, stale_save) = oneshot::channel();
    node.notify(first.any(), SaveLater { signal: Arc::clone(&signal), began, outcome });
    has_begun.await?;

    let second = note(&node, "replaced").await?;
    ensure!(second.loaded().await?.as_deref() == Some("first"), "the state was not loaded");
    save(&second, "second").await??;
    signal.notify_one();
    let stale_save = stale_save.await?;
    ensure!(matches!(stale_save, Err(TableError::Replaced)), "a stale save gave {stale_save:?}");

    second.forbid_stale_answers().await?;
    second.loaded().await?;
    let third = note(&node, "replaced").await?;
    ensure!(third.loaded().await?.as_deref() == Some("second"), "a stale save was stored");
    ensure!(second.loaded().await.is_err(), "a replaced instance has answered");
    third.remove().await??;
    let fourth = note(&node, "replaced").await?;
    save(&fourth, "fourth").await??;
    let states = node.tables().singleton_states::<String>();
    let (one, other) = tokio::join!(states.remove("replaced"), states.remove("replaced"));
    ensure!(one? != other?, "two removals of one state gave the same result");
    ensure!(!matches!(fourth.remove().await, Ok(Ok(()))), "a state was removed twice");
    ensure!(stored(&node, "replaced").await?.is_none(), "a removed state is still there");
    Ok(())
}

pub(crate) async fn a_late_save_never_overtakes_a_later_one(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let node = suite.start("late").await?;
    let note = note(&node, "late").await?;
    suite.fixture.set_link(&node, Link::Stalled);
    // The first save may fail, or succeed on another connection.
    let _ = save(&note, "early").await?;
    eventually("a later save", async || save(&note, "later").await.ok()?.ok()).await?;
    suite.fixture.set_link(&node, Link::Open);
    for _ in 0..20 {
        sleep(Duration::from_millis(50)).await;
        let state = stored(&node, "late").await?;
        ensure!(state.as_deref() == Some("later"), "the state has become {state:?}");
    }
    Ok(())
}

pub(crate) async fn a_late_takeover_or_removal_spares_the_next_instance(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let check = async |name, removes| -> Checked {
        let node = suite.start(name).await?;
        save(&note(&suite.one, name).await?, "first").await??;
        stored(&node, name).await?;
        suite.fixture.set_link(&node, Link::Stalled);
        let states = node.tables().singleton_states::<String>();
        let abandoned = async {
            if removes {
                drop(states.remove(name).await);
            } else {
                drop(
                    node.spawn::<Note>(())
                        .cluster_name(name)
                        .timeout(Duration::from_millis(100))
                        .await,
                );
            }
        };
        let _ = timeout(Duration::from_millis(200), abandoned).await;
        let next =
            eventually("the next instance", async || note(&suite.other, name).await.ok()).await?;
        suite.fixture.set_link(&node, Link::Open);
        sleep(Duration::from_secs(3)).await;
        save(&next, "next").await??;
        Ok(())
    };
    let (takeover, removal) = tokio::join!(check("overtaken", false), check("removed", true));
    takeover.and(removal)
}

pub(crate) async fn an_error_that_is_safe_to_retry_has_written_nothing(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let check = async |name, link| -> Checked {
        let node = suite.start(name).await?;
        let note = note(&node, name).await?;
        save(&note, "before").await??;
        suite.fixture.set_link(&node, link);
        let outcome = save(&note, "during").await?;
        suite.fixture.set_link(&node, Link::Open);
        let error = outcome.err().ok_or("a save without a reply has succeeded")?;
        let state = stored(&node, name).await?;
        ensure!(
            !error.is_retry_safe() || state.as_deref() == Some("before"),
            "{state:?} was stored after: {error}"
        );
        eventually("a save after the outage", async || save(&note, "after").await.ok()?.ok()).await
    };
    let (cut, unanswered) =
        tokio::join!(check("cut", Link::Cut), check("unanswered", Link::DropsReplies));
    cut.and(unanswered)
}

pub(crate) async fn keys_stay_text_and_are_listed_in_order(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    const KEYS: [&str; 7] =
        ["\0", "\0\0", "\"); drop table --", "'", "a\0b", "a:b\r\n%_\\", "\u{10ffff}"];
    let node = suite.one.clone();
    Supervisor::one_for_one()
        .child(Keyed::<Note>::by(|_| ()).into_child("notes"))
        .start(&node)
        .await?;
    let notes = node.keyed::<Note>("notes");
    for key in KEYS.into_iter().rev() {
        notes.get(key).save(key.to_owned()).timeout(DEADLINE).await??;
    }
    // This key has an owner, but no state.
    notes.get("b").loaded().await?;
    let states = node.tables().keyed_states::<String>("notes");
    let listed = states.range(..).await?.collect::<Result<Vec<_>, _>>()?;
    ensure!(listed == KEYS.map(|key| (key.to_owned(), key.to_owned())), "the list is {listed:?}");
    let page = states.first("'"..="a\0b", 5).await?;
    ensure!(page.iter().map(|(key, _)| key).eq(["'", "a\0b"]), "a range is {page:?}");
    ensure!(states.first(.., 3).await?.len() == 3, "a page has the wrong length");
    ensure!(
        states.remove("\0").await? && !states.remove("b").await?,
        "a removal gave the wrong result"
    );
    ensure!(
        states.get("\0").await?.is_none() && states.get("\0\0").await?.is_some(),
        "the wrong state was removed"
    );

    let large = "x".repeat(starlings::tables::VALUE_BYTES_MAX - 100);
    notes.get("large").save(large.clone()).timeout(DEADLINE).await??;
    ensure!(states.get("large").await? == Some(large), "a large state has changed");
    Ok(())
}

pub(crate) async fn a_state_of_another_type_stays_untouched(
    suite: &Suite<'_, impl Fixture>,
) -> Checked {
    let node = suite.one.clone();
    let owner = note(&node, "typed").await?;
    save(&owner, "text").await??;
    ensure!(
        node.spawn::<Number>(()).cluster_name("typed").await.is_err(),
        "a text was loaded as numbers"
    );
    ensure!(stored(&node, "typed").await?.as_deref() == Some("text"), "the state has changed");
    Ok(save(&owner, "the owner is kept too").await??)
}
