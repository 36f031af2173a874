//! The starts and ends of the actors of a host.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::{AnyPid, Cx, ExitReason, Node, Reply, SpawnError};
use tokio::time::{Instant, timeout};

use super::table::{Life, Phase, Running, Stage};
use super::troubles::Trouble;
use super::{Failure, Found, Host, Refusal};
use crate::proto::Slot;

/// How long no actor starts for a key whose start has failed, or whose kept actor has lived for less. 1 s: callers get
/// the error at once meanwhile, and a broken key costs one `init` a second.
const PAUSE: Duration = Duration::from_secs(1);

/// Longest time for which callers use a pid. 1 min; half of the idle time if that is less.
const LEASE_MAX: Duration = Duration::from_secs(60);

/// An actor of a host. It is killed when this is dropped, so none outlives its host.
#[derive(Debug)]
pub(super) struct Resident {
    node: Node,
    pub(super) pid: AnyPid,
}

impl Drop for Resident {
    fn drop(&mut self) {
        self.node.kill(&self.pid);
    }
}

/// The actor of a key has ended.
#[derive(Debug)]
pub(super) struct Ended(pub(super) Arc<str>, pub(super) Option<ExitReason>);

/// An actor has not ended within its shutdown time.
#[derive(Debug)]
pub(super) struct Overrun(pub(super) Arc<str>);

/// The pause of a key is over.
#[derive(Debug)]
pub(super) struct Pause(pub(super) Arc<str>);

type Asker = Option<Reply<Result<Found, Refusal>>>;

impl Host {
    /// Sees to it that a key of an open slot has an actor, and tells the caller that asks.
    pub(super) fn find_in(&mut self, slot: Slot, key: &str, asker: Asker, cx: &Cx<Self>) {
        let has_room = self.has_room();
        let is_awaited = self.table.awaited(slot, key).is_some_and(|it| it.stands(cx.node()));
        let answer = match self.table.life(slot, key).map(|life| &mut life.phase) {
            Some(Phase::Running(running)) => {
                running.used_at = Instant::now();
                Ok(found(&running.resident.pid, self.rules.idle))
            }
            Some(Phase::Paused(Some(error))) => Err(Refusal::Start((**error).clone())),
            Some(Phase::Starting(_) | Phase::Ending(_) | Phase::Paused(None)) => {
                Err(Refusal::Later)
            }
            None if is_awaited => Err(Refusal::Later),
            None if !has_room => {
                let why = "this keyed actor type has reached `max_actors` on this node: add nodes, shorten `idle`, or raise the limit";
                self.troubles.note(Trouble::NoRoom, 1, (Some(key), &why), cx.node());
                Err(Refusal::Full)
            }
            None => return self.start(slot, key.into(), asker, cx),
        };
        asker.into_iter().for_each(|asker| asker.send(answer.clone()));
    }

    fn start(&mut self, slot: Slot, key: Arc<str>, asker: Asker, cx: &Cx<Self>) {
        let handoff = self.table.begin(slot, Arc::clone(&key), Phase::Starting(asker));
        handoff.set_name(Arc::clone(&self.rules.kind), Arc::clone(&key));
        let (node, start) = (cx.node().clone(), Arc::clone(&self.rules.start));
        let (text, timeout) = ((*key).to_owned(), self.rules.start_timeout);
        let task = cx.task(async move {
            let pid = start(node.clone(), text, handoff, timeout).await?;
            Ok::<_, SpawnError>(Resident { node, pid })
        });
        self.starts.insert(task, key);
    }

    pub(super) fn on_started(
        &mut self,
        key: Arc<str>,
        outcome: Result<Resident, SpawnError>,
        cx: &Cx<Self>,
    ) {
        let slot = self.slot_of(&key);
        let stage = self.table.stage(slot);
        let Some(life) = self.table.life(slot, &key) else { return };
        let Phase::Starting(asker) = std::mem::replace(&mut life.phase, Phase::Paused(None)) else {
            return;
        };
        let stage = if life.is_late { Stage::Draining } else { stage };
        let answer = match outcome {
            Ok(resident) => {
                let (pid, now) = (resident.pid.clone(), Instant::now());
                life.phase =
                    Phase::Running(Running { resident, born_at: now, used_at: now, handled: 0 });
                if stage == Stage::Draining {
                    life.drain(&key, self.rules.shutdown, cx);
                }
                let (node, host) = (cx.node().clone(), AnyPid::from(cx.pid()));
                let handoff = Arc::clone(&life.handoff);
                let tell = move || _ = node.notify(&host, Ended(key, handoff.exit_reason()));
                cx.node().at_end(&pid, tell);
                (stage == Stage::Open).then(|| found(&pid, self.rules.idle)).ok_or(Refusal::Later)
            }
            Err(error) => {
                self.troubles.note(Trouble::FailedStart, 1, (Some(&key), &error), cx.node());
                let error = Failure::new(&error);
                self.pause(slot, key, Some(Box::new(error.clone())), cx);
                Err(Refusal::Start(error))
            }
        };
        asker.into_iter().for_each(|asker| asker.send(answer.clone()));
    }

    pub(super) fn on_ended(&mut self, key: &Arc<str>, cx: &Cx<Self>) {
        let slot = self.slot_of(key);
        // An actor that the host has ended has no callers: their leases are over, or its slot is closed.
        if let Some(Phase::Running(Running { born_at, .. })) = self.end_life(slot, key) {
            self.service
                .apply(|state, now, outbox| state.void_pids(now, (&self.kind, slot), outbox));
            if born_at.elapsed() < PAUSE && self.table.is_kept(slot, key) {
                return self.pause(slot, Arc::clone(key), None, cx);
            }
        }
        self.go_on(slot, key, cx);
    }

    pub(super) fn on_paused(&mut self, key: &str, cx: &Cx<Self>) {
        let slot = self.slot_of(key);
        if self.table.life(slot, key).is_some_and(|life| matches!(life.phase, Phase::Paused(_))) {
            self.end_life(slot, key);
            self.go_on(slot, key, cx);
        }
    }

    /// Ends the life of a key, and starts no other one for a while.
    fn pause(&mut self, slot: Slot, key: Arc<str>, error: Option<Box<Failure>>, cx: &Cx<Self>) {
        self.end_life(slot, &key);
        if self.table.stage(slot) != Stage::Open {
            return self.go_on(slot, &key, cx);
        }
        self.table.begin(slot, Arc::clone(&key), Phase::Paused(error));
        cx.send_after(PAUSE, Pause(key));
    }

    /// A key has no life any more.
    pub(super) fn go_on(&mut self, slot: Slot, key: &str, cx: &Cx<Self>) {
        match self.table.stage(slot) {
            Stage::Open if self.table.is_kept(slot, key) => self.find_in(slot, key, None, cx),
            Stage::Draining if !self.table.has_lives(slot) => self.release(slot),
            Stage::Shut => self.end_if_done(cx),
            Stage::Open | Stage::Draining => {}
        }
    }
}

impl Life {
    /// Has an actor that runs, or ends already, finish its messages and end. After so long its other messages are
    /// dropped, so that `terminate` runs; after as long again it is killed.
    pub(super) fn drain(&mut self, key: &Arc<str>, within: Duration, cx: &Cx<Host>) {
        let resident = match std::mem::replace(&mut self.phase, Phase::Paused(None)) {
            Phase::Running(Running { resident, .. }) | Phase::Ending(resident) => resident,
            other @ (Phase::Starting(_) | Phase::Paused(_)) => return self.phase = other,
        };
        let (node, pid, host) = (cx.node().clone(), resident.pid.clone(), AnyPid::from(cx.pid()));
        // The other half is for `terminate`, and for the way of its value.
        let patience = node.time_to_kill().map_or(within, |left| within.min(left / 2));
        let key = Arc::clone(key);
        cx.node().run(async move {
            let mut drained = pin!(node.drain(&pid, 2 * within));
            if timeout(patience, &mut drained).await.is_err() {
                node.notify(&host, Overrun(key));
                node.stop(&pid, ExitReason::Shutdown);
                drained.await;
            }
        });
        self.phase = Phase::Ending(resident);
    }
}

fn found(pid: &AnyPid, idle: Duration) -> Found {
    let lease_ms = u32::try_from(LEASE_MAX.min(idle / 2).as_millis()).unwrap_or(u32::MAX);
    Found { serial: pid.serial(), lease_ms }
}
