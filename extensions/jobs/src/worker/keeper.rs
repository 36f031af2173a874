//! The child of a pool's worker. It runs one [`WorkerActor`] for the pool's dispatcher, and one more for each earlier session
//! whose calls are still running. They share the worker's slots.
//!
//! Invariant: an actor that holds calls attaches only to the dispatcher that gave them.
//!
//! A worker that has lost its session cannot tell whether the pool has moved, so it finishes its calls as if it had,
//! and opens a second session for new ones.

use starlings_runtime::internal::jobs::SpawnForJobs;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{AnyPid, Cx, Down, ExitReason, Result, actor};

use super::Settings;
use super::actor::WorkerActor;
use crate::attached::{Stop, intercept_stop};

/// Sent by an actor whose session has ended while it held calls, and again whenever one of its calls has ended.
#[derive(Debug)]
pub(super) struct Finishing {
    pub(super) actor: AnyPid,
    pub(super) running: usize,
}

/// Tells the current actor how many slots the earlier ones occupy.
#[derive(Debug)]
pub(super) struct SlotsTaken(pub(super) usize);

#[derive(Debug)]
pub(super) struct Keeper {
    settings: Settings,
    /// The actor that takes new calls.
    current: Option<AnyPid>,
    /// The other actors, with the numbers of their running calls.
    finishing: OrdMap<AnyPid, usize>,
    stop_reason: Option<ExitReason>,
}

#[actor(built_in = true, crate = starlings_runtime)]
impl Keeper {
    async fn init(mut settings: Settings, cx: &mut Cx<Self>) -> Result<Self> {
        settings.check_on(cx.node())?;
        settings.keeper = Some(cx.pid().into());
        intercept_stop(cx);
        let mut keeper =
            Self { settings, current: None, finishing: OrdMap::new(), stop_reason: None };
        keeper.update(cx).await.map(|()| keeper)
    }

    #[info]
    async fn finishing(&mut self, finishing: Finishing, cx: &mut Cx<Self>) -> Result<()> {
        self.current.take_if(|it| *it == finishing.actor);
        self.finishing.insert(finishing.actor, finishing.running);
        self.update(cx).await
    }

    #[info]
    fn asked_to_stop(&mut self, stop: Stop, cx: &mut Cx<Self>) {
        for actor in self.current.iter().chain(self.finishing.keys()) {
            cx.node().stop(actor, stop.0.clone());
        }
        self.stop_reason = Some(stop.0);
    }

    #[info]
    async fn down(&mut self, down: Down, cx: &mut Cx<Self>) -> Result<()> {
        self.finishing.remove(&down.pid);
        if self.current.take_if(|it| *it == down.pid).is_some() && self.stop_reason.is_none() {
            return Err(down.reason);
        }
        self.update(cx).await
    }
}

impl Keeper {
    async fn update(&mut self, cx: &Cx<Self>) -> Result<()> {
        self.settings.slots_taken = self.finishing.values().sum();
        match (&self.current, &self.stop_reason) {
            (Some(current), _) => {
                _ = cx.node().notify(current, SlotsTaken(self.settings.slots_taken));
            }
            (None, None) => {
                let spawn =
                    cx.node().spawn::<WorkerActor>(self.settings.clone()).stopped_by_owner();
                cx.monitor(self.current.insert(spawn.await.map_err(ExitReason::error)?.into()));
            }
            (None, Some(reason)) if self.finishing.is_empty() => cx.stop(reason.clone()),
            (None, Some(_)) => {}
        }
        Ok(())
    }
}
