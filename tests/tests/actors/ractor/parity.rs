//! Each case runs on plain ractor, hosted on the same node, and hosted on another, and all three must observe the same.

use starlings::interop::ractor::concurrency::oneshot;
use starlings::interop::ractor::{Actor, ActorRef, call, call_t, cast};
use starlings::interop::spawn_linked;
use starlings::prelude::*;
use tokio::time::sleep;

use super::clerk::*;
use super::{MINUTE, Outcome, SECOND, on_two_nodes};

/// Where the clerks of a case run.
#[derive(Debug, Clone, Copy)]
enum Way {
    Plain,
    SameNode,
    OtherNode,
}

struct Office {
    way: Way,
    a: Node,
    b: Node,
    boss: ActorRef<()>,
}

impl Office {
    async fn hire(&self) -> Outcome<ActorRef<ClerkMsg>> {
        self.hire_as(None, Farewell::Returns).await
    }

    async fn hire_as(&self, name: Option<&str>, farewell: Farewell) -> Outcome<ActorRef<ClerkMsg>> {
        let (name, boss) = (name.map(str::to_owned), self.boss.get_cell());
        let place = match self.way {
            Way::Plain => return Ok(Actor::spawn_linked(name, Clerk {}, farewell, boss).await?.0),
            Way::SameNode => self.a.name(),
            Way::OtherNode => self.b.name(),
        };
        Ok(spawn_linked(name, self.a.on(place).spawn::<HostedClerk>(farewell), boss).await?.1)
    }

    /// Hires a clerk, and returns while it files the first of `count` numbers.
    async fn hire_busy(&self, count: u32) -> Outcome<ActorRef<ClerkMsg>> {
        let clerk = self.hire().await?;
        for number in 1..=count {
            cast!(clerk, ClerkMsg::File(number))?;
        }
        sleep(SECOND / 2).await;
        Ok(clerk)
    }
}

/// Runs a case in all three ways. `heard` leaves out the starts, of which there must be one for each clerk.
fn agree(done: &[&str], heard: &[&str], case: impl AsyncFn(&Office) -> Outcome) {
    on_two_nodes(async |_, a, b| {
        for way in [Way::Plain, Way::SameNode, Way::OtherNode] {
            let (boss, _) = Actor::spawn(None, Boss, ()).await?;
            let office = Office { way, a: a.clone(), b: b.clone(), boss };
            case(&office).await?;
            sleep(MINUTE / 4).await;

            // The exit of the supervisor must end every clerk that is left.
            office.boss.stop(None);
            sleep(SECOND).await;
            assert_eq!(running_clerks(), 0, "{way:?}");

            let record = RECORD.take();
            let (starts, exits): (Vec<_>, Vec<_>) =
                record.heard.into_iter().partition(|event| event == "started");
            assert_eq!(starts.len(), CLERKS.take().len(), "{way:?}");
            assert_eq!(record.done, done, "{way:?}");
            assert_eq!(exits, heard, "{way:?}");
        }
        Ok(())
    });
}

#[test]
fn a_stop_follows_the_current_message() {
    agree(&["filed 1", "post_stop", "returned"], &["stopped: lunch"], async |office| {
        office.hire_busy(20).await?.stop_and_wait(Some("lunch".to_owned()), None).await?;
        note("returned");
        Ok(())
    });
}

#[test]
fn a_drain_follows_the_queued_messages() {
    let filed: Vec<String> = (1..=40).map(|number| format!("filed {number}")).collect();
    let done: Vec<&str> =
        filed.iter().map(String::as_str).chain(["post_stop", "returned"]).collect();
    agree(&done, &["stopped: Drained"], async |office| {
        let clerk = office.hire_busy(40).await?;
        clerk.drain()?;
        assert!(cast!(clerk, ClerkMsg::File(0)).is_err());

        clerk.drain_and_wait(None).await?;
        note("returned");
        Ok(())
    });
}

#[test]
fn a_drain_answers_the_queued_calls() {
    agree(&["filed 1", "booked 2", "post_stop"], &["stopped: Drained"], async |office| {
        let clerk = office.hire_busy(1).await?;
        let (port, answer) = oneshot();
        cast!(clerk, ClerkMsg::Book(2, port.into()))?;
        clerk.drain_and_wait(None).await?;
        assert_eq!(answer.await?, 2);
        Ok(())
    });
}

#[test]
fn a_pipeline_is_drained_stage_by_stage() {
    let filed: Vec<String> = (1..=100).map(|number| format!("filed {number}")).collect();
    let done: Vec<&str> = filed.iter().map(String::as_str).collect();
    agree(&done, &["stopped: Drained"; 2], async |office| {
        let (producer, consumer) = (office.hire().await?, office.hire().await?);
        cast!(producer, ClerkMsg::Delegate(100, consumer.clone()))?;
        producer.drain_and_wait(None).await?;
        consumer.drain_and_wait(None).await?;

        RECORD.with_borrow_mut(|record| record.done.retain(|what| what != "post_stop"));
        Ok(())
    });
}

#[test]
fn the_actors_own_stop_overrides_a_drain() {
    agree(&["filed 1", "post_stop"], &["stopped: disk full"], async |office| {
        let clerk = office.hire_busy(1).await?;
        cast!(clerk, ClerkMsg::Quit(Some("disk full".to_owned())))?;
        Ok(clerk.drain_and_wait(None).await?)
    });
}

#[test]
fn a_kill_interrupts_a_handler() {
    agree(&[], &["stopped: killed"], async |office| {
        Ok(office.hire_busy(3).await?.kill_and_wait(None).await?)
    });
}

#[test]
fn a_kill_interrupts_a_drain() {
    agree(&["filed 1"], &["stopped: killed"], async |office| {
        let clerk = office.hire_busy(20).await?;
        assert!(clerk.drain_and_wait(Some(SECOND)).await.is_err());
        Ok(clerk.kill_and_wait(None).await?)
    });
}

#[test]
fn a_kill_interrupts_post_stop() {
    agree(&[], &["stopped: killed"], async |office| {
        let clerk = office.hire_as(None, Farewell::Hangs).await?;
        assert!(clerk.stop_and_wait(None, Some(5 * SECOND)).await.is_err());
        Ok(clerk.kill_and_wait(None).await?)
    });
}

#[test]
fn casts_to_itself_hold_up_neither_a_stop_nor_a_drain() {
    agree(&["post_stop", "post_stop"], &["stopped", "stopped: Drained"], async |office| {
        let (stopped, drained) = (office.hire().await?, office.hire().await?);
        cast!(stopped, ClerkMsg::Loop)?;
        cast!(drained, ClerkMsg::Loop)?;
        sleep(3 * SECOND / 2).await;

        stopped.stop_and_wait(None, Some(2 * SECOND)).await?;
        Ok(drained.drain_and_wait(Some(4 * SECOND)).await?)
    });
}

#[test]
fn a_supervisor_stops_and_drains_its_children() {
    let done = ["filed 1", "post_stop", "stopped", "filed 1", "filed 2", "post_stop", "drained"];
    agree(&done, &["stopped: closing", "stopped: Drained"], async |office| {
        office.hire_busy(2).await?;
        office.boss.stop_children_and_wait(Some("closing".to_owned()), None).await;
        note("stopped");

        office.hire_busy(2).await?;
        office.boss.drain_children_and_wait(None).await;
        note("drained");
        Ok(())
    });
}

#[test]
fn the_exit_of_a_supervisor_kills_its_children() {
    agree(&[], &[], async |office| {
        office.hire_busy(2).await?;
        Ok(office.boss.stop_and_wait(None, None).await?)
    });
}

#[test]
fn the_exit_of_a_supervisor_kills_a_child_that_does_not_stop() {
    agree(&[], &[], async |office| {
        let clerk = office.hire().await?;
        cast!(clerk, ClerkMsg::Hang)?;
        sleep(SECOND).await;
        assert!(clerk.stop_and_wait(None, Some(SECOND)).await.is_err());
        Ok(())
    });
}

#[test]
fn a_supervisor_hears_the_reason_of_a_child_that_stops_at_once() {
    agree(&[], &["stopped: done"], async |office| {
        Ok(office.hire_as(None, Farewell::QuitsAtOnce).await?.wait(None).await?)
    });
}

#[test]
fn a_supervisor_hears_the_actors_own_reason() {
    let heard = [
        "stopped",
        "stopped: lunch",
        "stopped: shutdown",
        "stopped: killed",
        "failed: jammed",
        "failed: jammed",
    ];
    agree(&["post_stop"; 3], &heard, async |office| {
        let quit = |why: &str| ClerkMsg::Quit(Some(why.to_owned()));
        let stops = [ClerkMsg::Quit(None), quit("lunch"), quit("shutdown"), ClerkMsg::KillSelf];
        for end in stops.into_iter().chain([ClerkMsg::Fail, ClerkMsg::Panic]) {
            let clerk = office.hire().await?;
            cast!(clerk, end)?;
            clerk.wait(None).await?;
            assert!(cast!(clerk, ClerkMsg::File(0)).is_err());
        }
        Ok(())
    });
}

#[test]
fn a_failure_in_post_stop_replaces_the_reason() {
    agree(&[], &["failed: no farewell", "failed: jammed"], async |office| {
        office.hire_as(None, Farewell::Fails).await?.stop_and_wait(None, None).await?;
        Ok(office.hire_as(None, Farewell::Panics).await?.drain_and_wait(None).await?)
    });
}

#[test]
fn the_first_of_two_stops_wins() {
    agree(&["post_stop"], &["stopped: first"], async |office| {
        let clerk = office.hire().await?;
        let stop = |why: &str| clerk.stop_and_wait(Some(why.to_owned()), None);
        let (first, second) = tokio::join!(biased; stop("first"), stop("second"));
        assert!(first.is_ok() && second.is_err());
        Ok(())
    });
}

#[test]
fn a_name_is_free_after_a_stop() {
    agree(&["post_stop"], &["stopped"], async |office| {
        // ractor's names belong to the process.
        let name = format!("clerk of {:?}", std::thread::current().id());
        let clerk = office.hire_as(Some(&name), Farewell::Returns).await?;
        assert_eq!(ActorRef::<ClerkMsg>::where_is(name.clone()), Some(clerk.clone()));

        clerk.stop_and_wait(None, None).await?;
        office.hire_as(Some(&name), Farewell::Returns).await?;
        Ok(())
    });
}

#[test]
fn a_name_that_is_taken_starts_no_actor() {
    agree(&[], &[], async |office| {
        let name = format!("only clerk of {:?}", std::thread::current().id());
        office.hire_as(Some(&name), Farewell::Returns).await?;
        assert!(office.hire_as(Some(&name), Farewell::Returns).await.is_err());
        Ok(())
    });
}

#[test]
fn a_message_is_handled_although_its_port_has_closed() {
    let done = ["booked 1", "booked 2", "booked 3", "booked 4", "booked 5", "booked 6"];
    agree(&done, &[], async |office| {
        let clerk = office.hire().await?;
        for number in 1..=4 {
            cast!(clerk, ClerkMsg::Book(number, oneshot().0.into()))?;
        }
        assert!(call_t!(clerk, ClerkMsg::Book, 100, 5).is_err());
        assert_eq!(call!(clerk, ClerkMsg::Book, 6)?, 6);
        Ok(())
    });
}

#[test]
fn a_port_that_the_actor_keeps_closes_when_its_caller_gives_up() {
    agree(&["gave up", "port closed"], &[], async |office| {
        let clerk = office.hire().await?;
        assert!(call_t!(clerk, ClerkMsg::Hold, 2550).is_err());
        note("gave up");
        Ok(())
    });
}
