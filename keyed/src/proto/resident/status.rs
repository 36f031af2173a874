//! What the report `residents` says of a resident.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::AnyPid;

use super::ShardResidents;
use crate::proto::life::Life;

#[derive(Debug)]
pub(crate) struct ResidentStatus {
    pub(crate) id: Arc<str>,
    pub(crate) state: &'static str,
    pub(crate) pid: Option<AnyPid>,
    pub(crate) failures: u32,
    pub(crate) last_error: Option<Arc<str>>,
}

impl ShardResidents {
    pub(crate) fn status<H, C, G>(
        &self,
        now: Duration,
        id: &Arc<str>,
        is_open: bool,
        life: Option<&Life<H, C, G>>,
    ) -> ResidentStatus {
        let instance = life.and_then(Life::current);
        let state = if !is_open {
            "moving"
        } else if life.is_some_and(Life::is_running) {
            "running"
        } else if life.is_some_and(Life::is_paused) {
            "backoff"
        } else if instance.is_some() {
            "starting"
        } else {
            "waiting"
        };

        let failures = self.held.get(id).map(|held| &held.failures);
        ResidentStatus {
            id: Arc::clone(id),
            state,
            pid: instance.and_then(|instance| instance.pid.clone()),
            failures: failures.map_or(0, |failures| failures.in_a_row(now)),
            last_error: failures.and_then(|failures| failures.last_error.clone()),
        }
    }
}
