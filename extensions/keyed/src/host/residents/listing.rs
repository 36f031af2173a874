//! What a host tells the report `residents`.

use tokio::sync::oneshot;

use crate::host::Host;
use crate::host::table::Stage;
use crate::proto::resident::ResidentStatus;

/// Asks a host on the same node for the residents of its shards.
#[derive(Debug)]
pub(crate) struct ListResidents(pub(crate) oneshot::Sender<Vec<ResidentStatus>>);

impl Host {
    pub(in crate::host) fn resident_statuses(&self) -> Vec<ResidentStatus> {
        let mut statuses = Vec::new();
        for shard in 0..self.rules.shape.slots {
            let (stage, keys) = (self.table.stage(shard), self.table.shard(shard));
            if self.residents.is_some() && stage != Stage::Closed {
                let (now, is_open) = (self.service.now(), stage == Stage::Open);
                let status = |id| keys.residents.status(now, id, is_open, keys.lives.get(id));
                statuses.extend(keys.kept.iter().map(status));
            }
        }
        statuses
    }
}
