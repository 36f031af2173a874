//! The states and casts of residents between instances. They travel with the label of their run, and reach no other run.

use starlings_registry::proto::names::Value;
use starlings_runtime::DeadLetterReason;
use starlings_runtime::service::{Encoded, Recipient};

use crate::host::Host;
use crate::host::table::with_key;
use crate::proto::Shard;
use crate::proto::resident::{Run, label, split_label};

impl Host {
    /// Takes the resting values of a shard that leaves. Those of residents are labelled with their runs.
    pub(in crate::host) fn take_labelled_values(&mut self, shard: Shard) -> Vec<Value> {
        let residents = std::mem::take(&mut self.table.shard_mut(shard).residents);
        let mut values = self.table.take_all_values(shard);
        for value in &mut values {
            if let Some(resident) = residents.get(value.key.as_str()) {
                value.key = label(&value.key, resident.run);
            }
        }
        values
    }

    /// Removes the label of a value from another host. Returns `None` if the value belongs to a run that is over.
    pub(in crate::host) fn admit_value(&mut self, shard: Shard, value: Value) -> Option<Value> {
        if self.residents.is_none() {
            return Some(value);
        }
        let Some((key, run)) = split_label(&value.key) else {
            self.drop_values(&value.key, &[value.encoded]);
            return None;
        };
        if self.is_other_run(shard, key, run) {
            self.drop_values(key, &[value.encoded]);
            return None;
        }

        self.hold(shard, key, run);
        Some(Value { key: key.to_owned(), encoded: value.encoded })
    }

    /// Whether this host knows that a run other than `run` has the id.
    pub(super) fn is_other_run(&self, shard: Shard, key: &str, run: Run) -> bool {
        let Some(residents) = &self.residents else { return true };
        let known = [self.record_of(&residents.roster, key).run(), self.held_run(shard, key)];
        known.into_iter().flatten().any(|other| other != run)
    }

    /// Drops what a run that is over has left. Its casts become dead letters.
    pub(super) fn drop_values(&self, key: &str, values: &[Encoded]) {
        for chunk in values.iter().filter(|value| value.is_backlog()) {
            let to = Recipient { kind: Some(&self.rules.kind), name: key };
            let why = "the resident has finished, or was stopped".to_owned();
            self.service.node().drop_backlog(to, chunk, &DeadLetterReason::CannotStart(why));
        }
    }
}

/// Prepares what a late instance has left for its way to another host.
pub(in crate::host) fn labelled(key: &str, run: Option<Run>, left: Vec<Encoded>) -> Vec<Value> {
    match run {
        Some(run) => with_key(&label(key, run), left).collect(),
        None => with_key(key, left).collect(),
    }
}
