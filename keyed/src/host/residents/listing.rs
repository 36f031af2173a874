//! What a host tells the report `residents`.

use std::sync::Arc;

use starlings_runtime::AnyPid;
use tokio::sync::oneshot;

use crate::host::Host;
use crate::host::table::{Life, Stage};
use crate::proto::Shard;

/// Asks a host on the same node for the residents of its shards.
#[derive(Debug)]
pub(crate) struct ListResidents(pub(crate) oneshot::Sender<Vec<ResidentStatus>>);

#[derive(Debug)]
pub(crate) struct ResidentStatus {
    pub(crate) id: Arc<str>,
    pub(crate) state: &'static str,
    pub(crate) pid: Option<AnyPid>,
    pub(crate) failures: u32,
    pub(crate) last_error: Option<Arc<str>>,
}

impl Host {
    pub(in crate::host) fn resident_statuses(&self) -> Vec<ResidentStatus> {
        let mut statuses = Vec::new();
        for shard in 0..self.rules.shape.slots {
            if self.residents.is_some() && self.table.stage(shard) != Stage::Closed {
                let ids = self.table.shard(shard).kept.iter();
                statuses.extend(ids.map(|id| self.resident_status(shard, id)));
            }
        }
        statuses
    }

    fn resident_status(&self, shard: Shard, id: &Arc<str>) -> ResidentStatus {
        let life = self.table.life(shard, id);
        let instance = life.and_then(Life::current);
        let state = if self.table.stage(shard) != Stage::Open {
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

        let resident = self.table.shard(shard).residents.get(id);
        ResidentStatus {
            id: Arc::clone(id),
            state,
            pid: instance.and_then(|instance| instance.pid.clone()),
            failures: resident.map_or(0, |resident| resident.failures.in_a_row(self.service.now())),
            last_error: resident.and_then(|resident| resident.last_error.clone()),
        }
    }
}
