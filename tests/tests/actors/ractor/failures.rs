//! A failure reaches callers and supervisors with its real reason, and leaves no ractor actor behind.

use starlings::interop::ractor::{Actor, ActorStatus, call, cast};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::log_to;
use tempfile::NamedTempFile;

use super::actors::*;
use super::clerk::{Farewell, HostedClerk, HostedClerkMethods as _};
use super::{MINUTE, Outcome, SECOND, far_till, on_two_nodes};

fn jammed() -> ExitReason {
    ExitReason::Panic("jammed".to_owned())
}

async fn until_no_till_is_left() -> Outcome {
    let tills = TALLY.with(|tally| tally.tills.lock().clone());
    assert!(!tills.is_empty());
    let is_none_left = async || tills.iter().all(|till| till.get_status() == ActorStatus::Stopped);
    Ok(until(MINUTE, is_none_left).await?)
}

#[test]
fn a_failed_start_says_why() {
    on_two_nodes(async |_, a, b| {
        for (start, error) in [
            (FAILS_TO_START, SpawnError::InitFailed(ExitReason::error("unlucky"))),
            (PANICS_IN_PRE_START, SpawnError::InitFailed(jammed())),
            (HANGS_IN_PRE_START, SpawnError::Timeout),
        ] {
            assert_eq!(a.on(b.name()).spawn::<HostedTill>(start).await, Err(error));
        }
        until_no_till_is_left().await
    });
}

#[test]
fn a_panic_in_any_hook_is_the_exit_reason() {
    on_two_nodes(async |_, a, b| {
        let spawn = async |start| a.on(b.name()).spawn::<HostedTill>(start).await;
        let down = Err(CallError::Down(jammed()));
        assert_eq!(spawn(PANICS_IN_POST_START).await?.total().await, down);
        assert_eq!(spawn(0).await?.panic().await, down);

        for reason in [ExitReason::Normal, ExitReason::Shutdown] {
            let pid = spawn(PANICS_IN_POST_STOP).await?;
            assert_eq!(a.stop_within(&pid, reason, MINUTE).await, jammed());
        }
        until_no_till_is_left().await
    });
}

#[test]
fn a_dropped_port_fails_only_its_call() {
    on_two_nodes(async |_, a, b| {
        let (pid, _) = far_till(&a, &b).await?;
        let error = pid.ignore().await.unwrap_err();

        assert!(matches!(&error, CallError::Down(why) if why.to_string().contains("dropped")));
        assert_eq!(pid.total().await?, 0);
        Ok(())
    });
}

#[test]
fn ractors_own_drain_is_a_normal_exit() {
    on_two_nodes(async |_, a, b| {
        let (pid, till) = far_till(&a, &b).await?;
        let down = a.monitor(&pid);
        cast!(till, TillMsg::Drain)?;

        assert_eq!(down.await.reason, ExitReason::Normal);
        Ok(till.wait(Some(SECOND)).await?)
    });
}

#[test]
fn a_ractor_supervisor_learns_of_a_crash_and_of_a_lost_node() {
    on_two_nodes(async |world, a, b| {
        let (parent, _) = Actor::spawn(None, Screen, String::new()).await?;
        let (crashing, lost) = (far_till(&a, &b).await?.1, far_till(&a, &b).await?.1);
        crashing.link(parent.get_cell());
        lost.link(parent.get_cell());

        assert!(call!(crashing, TillMsg::Panic).is_err());
        crashing.wait(None).await?;
        world.partition(&[&a], &[&b]);
        assert!(call!(lost, TillMsg::Total).is_err());
        lost.wait(None).await?;

        let reasons = [jammed().to_string(), ExitReason::NoConnection.to_string()];
        assert_eq!(call!(parent, ScreenMsg::Seen)?, reasons);
        assert!(cast!(lost, TillMsg::Work).is_err());
        Ok(())
    });
}

#[test]
fn a_host_exits_with_an_actor_that_has_another_supervisor() {
    on_two_nodes(async |_, a, _| {
        let pid = a.spawn::<HostedTill>(0).await?;
        let (parent, _) = Actor::spawn(None, Screen, String::new()).await?;
        TALLY.with(|tally| tally.tills.lock()[0].link(parent.get_cell()));

        let down = a.monitor(&pid);
        pid.fail()?;
        assert_eq!(down.await.reason.kind(), "Unknown");
        Ok(())
    });
}

#[test]
fn the_log_of_a_restart_says_how_to_finish() {
    let file = NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_ansi(false).with_writer(file.reopen().unwrap());
    let _logging = log_to(log.finish());
    on_two_nodes(async |_, a, _| {
        let child = spec::<HostedClerk>(Farewell::Returns).transient().name("clerk");
        Supervisor::one_for_one().child(child).start(&a).await?;
        let first = a.named::<HostedClerk>("clerk").unwrap();
        first.quit(Some("done".to_owned()))?;

        let is_restarted = async || a.named::<HostedClerk>("clerk").is_some_and(|pid| pid != first);
        Ok(until(MINUTE, is_restarted).await?)
    });

    let text = std::fs::read_to_string(file.path()).unwrap();
    let advises = |line: &str| line.contains("Stopped: done") && line.contains("`stop(None)`");
    assert!(text.lines().any(advises), "{text}");
}
