//! What a host tells a shell about the checkpoint of a resident.

use crate::control::LastCheckpoint;
use crate::host::Host;

impl Host {
    /// Reads this host's replica of the roster, whichever node has the id's shard.
    pub(in crate::host) fn read_checkpoint(&self, id: &str) -> LastCheckpoint {
        let Some(residents) = &self.residents else { return LastCheckpoint::NoResident };
        if self.awaits_roster() {
            return LastCheckpoint::Unknown;
        }

        let roster = &residents.roster;
        let Some(run) = roster.record(id).run() else { return LastCheckpoint::NoResident };
        match roster.checkpoints(id).read().highest_state(run) {
            Some(state) => LastCheckpoint::Found(state),
            None if self.rules.checkpoint.is_none() => LastCheckpoint::NotDeclared,
            None => LastCheckpoint::NotRecorded,
        }
    }
}
