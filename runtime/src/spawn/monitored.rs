//! A spawn together with a monitor.

use std::future::IntoFuture;
use std::time::Duration;

use super::Spawn;
use crate::actor::Actor;
use crate::actor::context::Cx;
use crate::actor::events::MonitorRef;
use crate::actor::tasks::TaskRef;
use crate::error::SpawnError;
use crate::pid::Pid;
use crate::scheduling::BoxFuture;

/// A spawn that monitors its child from the start. Awaiting it returns the pid and the monitor. It has all the options
/// of [`Spawn`].
#[must_use = "a spawn does nothing until it is awaited"]
#[derive(Debug)]
pub struct MonitoredSpawn<A: Actor> {
    spawn: Spawn<A>,
    monitor: MonitorRef,
}

impl<A: Actor> MonitoredSpawn<A> {
    pub(super) fn new(spawn: Spawn<A>, monitor: MonitorRef) -> Self {
        Self { spawn, monitor }
    }

    fn with(self, set: impl FnOnce(Spawn<A>) -> Spawn<A>) -> Self {
        Self { spawn: set(self.spawn), monitor: self.monitor }
    }

    /// See [`Spawn::from`].
    pub fn from<B: Actor>(self, cx: &Cx<B>) -> Self {
        self.with(|spawn| spawn.from(cx))
    }

    /// Like [`Spawn::request`], but also returns the monitor immediately. The result arrives as the same event.
    pub fn request<B: Actor>(self, cx: &Cx<B>) -> (TaskRef, MonitorRef) {
        (self.spawn.request(cx), self.monitor)
    }

    /// Like [`Spawn::start`], but also returns the monitor, whose `Down` reports a failed start too.
    pub fn start(self) -> (Pid<A>, MonitorRef) {
        (self.spawn.start(), self.monitor)
    }

    /// See [`Spawn::linked`].
    pub fn linked(self) -> Self {
        self.with(Spawn::linked)
    }

    /// See [`Spawn::name`].
    pub fn name(self, name: impl Into<String>) -> Self {
        self.with(|spawn| spawn.name(name))
    }

    /// See [`Spawn::cluster_name`].
    pub fn cluster_name(self, name: impl AsRef<str>) -> Self {
        self.with(|spawn| spawn.cluster_name(name))
    }

    /// See [`Spawn::group`].
    pub fn group(self, group: impl Into<String>) -> Self {
        self.with(|spawn| spawn.group(group))
    }

    /// See [`Spawn::group_in`].
    pub fn group_in(self, scope: impl Into<String>, group: impl Into<String>) -> Self {
        self.with(|spawn| spawn.group_in(scope, group))
    }

    /// See [`Spawn::timeout`].
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with(|spawn| spawn.timeout(timeout))
    }

    /// See [`Spawn::capacity`].
    pub fn capacity(self, messages: usize) -> Self {
        self.with(|spawn| spawn.capacity(messages))
    }
}

impl<A: Actor> IntoFuture for MonitoredSpawn<A> {
    type Output = Result<(Pid<A>, MonitorRef), SpawnError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let monitor = self.monitor;
        Box::pin(async move { Ok((self.spawn.await?, monitor)) })
    }
}
