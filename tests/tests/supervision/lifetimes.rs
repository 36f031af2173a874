//! An instance is over when the children that exit with it are over.

use starlings::prelude::*;
use starlings_fixtures::{ms, secs, seeds};
use tokio::time::{Instant, sleep};

use super::host;
use super::part::{Helper, Ledger, Part, PartMethods as _};

// promise: supervisor.order
#[test]
fn a_restart_waits_for_local_and_remote_helpers_and_for_the_shutdown_times_of_a_subtree() {
    seeds(2).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let helpers = [
            Helper::Linked(ledger.plan("helper").slow(secs(3))),
            Helper::LinkedOn(b.name().clone(), ledger.plan("helper").slow(secs(3))),
            Helper::Supervised(secs(30), ledger.plan("helper").slow(secs(20))),
        ];
        for helper in helpers {
            let service = ledger.plan("service").with(helper).child();
            let tree = Supervisor::one_for_all().intensity(2, secs(600));
            let top = tree.child(ledger.plan("first").child()).child(service).start(&a).await?;
            // The service crashes, and is then stopped for the crash of its sibling.
            for id in ["service", "first"] {
                ledger.one(id).fail()?;
                sleep(secs(25)).await;
                assert_eq!(ledger.ids(), ["first", "helper", "service"]);
            }
            a.stop_within(&top, ExitReason::Shutdown, secs(60)).await;
            assert_eq!(ledger.ids(), [""; 0]);
        }
        let terminated =
            ledger.with(|it| it.terminated.iter().filter(|id| *id == "helper").count());
        assert_eq!(terminated, 9, "no helper was killed");
        ledger.assert_no_overlap();
        Ok(())
    });
}

#[test]
fn a_linked_child_that_never_stops_delays_the_exit_by_five_seconds_and_is_not_killed() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        for node in [&a, &b] {
            let ledger = Ledger::new();
            let helper =
                Helper::LinkedOn(node.name().clone(), ledger.plan("helper").slow(secs(3600)));
            let parent = a.spawn::<Part>(ledger.plan("parent").with(helper)).await?;
            let began = Instant::now();
            a.kill(&parent);
            assert_eq!(a.monitor(&parent).await.reason, ExitReason::Killed);
            assert_eq!(began.elapsed().as_secs(), 5);
            sleep(secs(60)).await;
            assert_eq!(ledger.ids(), ["helper"]);
        }
        Ok(())
    });
}

#[test]
fn a_normal_exit_waits_only_for_the_children_that_trap_exits() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        for node in [&a, &b] {
            let ledger = Ledger::new();
            let on_node = |plan| Helper::LinkedOn(node.name().clone(), plan);
            let plan = ledger.plan("parent").with(on_node(ledger.plan("stays")));
            let plan = plan.with(on_node(ledger.plan("traps").slow(secs(1))));
            let parent = a.spawn::<Part>(plan).await?;
            let began = Instant::now();
            parent.finish()?;
            a.monitor(&parent).await;
            assert_eq!((began.elapsed().as_secs(), ledger.ids()), (1, vec!["stays".to_owned()]));
        }
        Ok(())
    });
}

/// Goal: the parent waits for the child, so the child's call must not wait for the parent's exit.
#[test]
fn a_child_whose_call_crashes_its_parent_is_answered_at_once() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        for node in [&a, &b] {
            let ledger = Ledger::new();
            let helper = Helper::LinkedOn(node.name().clone(), ledger.plan("helper").slow(ms(1)));
            let parent = a.spawn::<Part>(ledger.plan("parent").with(helper)).await?;
            let began = Instant::now();
            ledger.one("helper").crash_by_call(parent.clone())?;
            a.monitor(&parent).await;
            assert!(began.elapsed() < secs(1));
        }
        Ok(())
    });
}

#[test]
fn a_child_is_killed_after_its_shutdown_time_when_its_supervisors_node_is_lost() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let on_b = Placement::FirstOf(vec![b.name().clone()]);
        let child = ledger.plan("worker").slow(ms(1)).placed(on_b);
        let child = child.shutdown(starlings::supervision::Shutdown::After(secs(20)));
        Supervisor::one_for_one().child(child).start(&a).await?;
        ledger.one("worker").work(secs(3600))?;
        sleep(secs(1)).await;
        world.kill(&a);
        sleep(secs(19)).await;
        assert_eq!(ledger.ids(), ["worker"]);
        sleep(secs(2)).await;
        assert_eq!(ledger.ids(), [""; 0]);
        Ok(())
    });
}

#[test]
fn after_a_connection_reset_a_restart_waits_for_the_instance_that_is_still_stopping() {
    seeds(3).run(async |world| {
        let [a, b, c] = world.start(["a", "b", "c"], host).await?;
        let ledger = Ledger::new();
        let placement = Placement::FirstOf(vec![b.name().clone(), c.name().clone()]);
        let child = ledger.plan("worker").slow(secs(3)).placed(placement);
        Supervisor::one_for_one().child(child).start(&a).await?;
        world.reset(&a, &b);
        sleep(secs(10)).await;
        assert_eq!(ledger.with(|it| it.starts.len()), 2);
        ledger.assert_no_overlap();
        Ok(())
    });
}

#[test]
fn a_start_waits_within_its_timeout_for_an_exiting_actor_that_has_its_name() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let ledger = Ledger::new();
        let spawn = |time| a.on(b.name()).spawn::<Part>(ledger.plan("x").slow(time)).name("x");
        let taken = Err(SpawnError::NameTaken("x".to_owned()));
        let first = spawn(secs(2)).await?;
        assert_eq!(spawn(secs(2)).await, taken, "the owner is not exiting");
        a.stop(&first, ExitReason::Shutdown);
        let second = spawn(secs(3600)).await?;
        a.stop(&second, ExitReason::Shutdown);
        let began = Instant::now();
        assert_eq!(spawn(secs(2)).await, taken);
        assert_eq!(began.elapsed().as_secs(), 5);
        ledger.assert_no_overlap();
        Ok(())
    });
}

#[test]
fn a_clean_stop_is_not_reported_as_a_kill_because_a_helper_is_slow() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        let ledger = Ledger::new();
        let helper = Helper::Linked(ledger.plan("helper").slow(secs(4)));
        let service = a.spawn::<Part>(ledger.plan("service").with(helper)).await?;
        let reason = a.stop_within(&service, ExitReason::Shutdown, secs(1)).await;
        assert_eq!(reason, ExitReason::Shutdown);
        Ok(())
    });
}
