//! The states and casts of residents between instances. They travel with the label of their run, and reach no other run.

use std::sync::Arc;

use starlings_registry::internal::keyed::names::Value;
use starlings_runtime::internal::hosting::{DeadLetterReasonForHosting, Encoded, NodeForHosting};
use starlings_runtime::internal::services::Recipient;
use starlings_runtime::{Cx, DeadLetterReason, NodeInstance};

use super::recorder::Recorder;
use crate::host::Host;
use crate::host::table::Life;
use crate::proto::life::Event;
use crate::proto::resident::{Label, Origin};
use crate::proto::{OPENING_MAX, Shard};

impl Host {
    /// Removes the label of a value from another host. Returns `None` if the value belongs to a run that is over.
    pub(in crate::host) fn admit_value(&mut self, value: Value) -> Option<Value> {
        if self.residents.is_none() {
            return Some(value);
        }
        let Some(label) = Label::read(&value.key) else {
            self.drop_values(&value.key, &[value.encoded]);
            return None;
        };
        if !self.decide(label.id, |rules, view| rules.on_value(view, label, &value.encoded))? {
            self.drop_values(label.id, &[value.encoded]);
            return None;
        }
        Some(Value { key: label.id.to_owned(), encoded: value.encoded })
    }

    /// The next instance is about to inherit a state. If the checkpoint outranks that state, it inherits the checkpoint first.
    pub(in crate::host) fn give_newer_checkpoint(&mut self, shard: Shard, key: &str, of: Origin) {
        if self.rules.checkpoint.is_some()
            && let Some(Some(state)) =
                self.decide(key, |rules, view| rules.newer_checkpoint(view, of))
        {
            self.table.give(shard, &Arc::from(key), state);
        }
    }

    /// Passes a state or casts from another host to the instance of a key.
    pub(in crate::host) fn give_from_other_host(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        value: Encoded,
        cx: &Cx<Self>,
    ) {
        if value.is_backlog() || !self.end_stand_in(shard, key) {
            return self.table.give(shard, key, value);
        }

        // The next instance starts from this state, and receives that of the stand-in as an event.
        self.stop_instance(shard, key, cx);
        self.report(shard, key, Event::Prompted, cx);
        match self.table.life(shard, key).and_then(Life::current) {
            Some(next) => next.handoff.give(value),
            None => self.table.give(shard, key, value),
        }
    }

    /// A state has arrived for a key. Returns whether it is the original's, and a stand-in must restart from it.
    fn end_stand_in(&mut self, shard: Shard, key: &str) -> bool {
        if self.residents.is_none() {
            return false;
        }
        let is_empty = self.recorder_of(shard, key).is_none_or(Recorder::is_empty);
        let node = self.service.node();
        let is_back = |host: NodeInstance| node.connected_instance(&host.node) == Some(host);
        self.table.shard_mut(shard).residents.end_stand_in(key, is_empty, is_back)
    }

    /// Another host has accepted a run for an open shard of this one. The run waits, as for a late instance, until that host
    /// has given up the shard. The time limit is for a host that is lost meanwhile.
    pub(super) fn await_rival(&mut self, shard: Shard, key: &Arc<str>, cx: &Cx<Self>) {
        if self.table.life(shard, key).is_none() {
            let on = self.pid.instance().clone();
            let until = Some(self.service.now() + OPENING_MAX);
            self.report(shard, key, Event::Noted { on, until, settling: None }, cx);
        }
    }

    /// Ends the wait of [`Host::await_rival`].
    pub(in crate::host) fn stop_awaiting_rival(
        &mut self,
        shard: Shard,
        key: &Arc<str>,
        cx: &Cx<Self>,
    ) {
        if self.residents.is_none() {
            return;
        }

        let on = self.pid.instance().clone();
        let remote = self.table.life(shard, key).and_then(Life::remote);
        if remote.is_some_and(|remote| remote.on == on) {
            self.report(shard, key, Event::Noted { on, until: None, settling: None }, cx);
        }
    }

    pub(super) fn forget_run(&mut self, shard: Shard, key: &str) {
        self.table.shard_mut(shard).residents.forget(key);
        self.drop_resting_values(shard, key);
    }

    pub(super) fn drop_resting_values(&mut self, shard: Shard, key: &str) {
        let values = self.table.take_values(shard, key);
        self.drop_values(key, &values);
    }

    /// Drops what a run that is over has left. Its casts become dead letters.
    pub(super) fn drop_values(&self, key: &str, values: &[Encoded]) {
        for chunk in values.iter().filter(|value| value.is_backlog()) {
            let to = Recipient { kind: Some(&self.rules.kind), name: key };
            self.service.node().drop_backlog(to, chunk, &DeadLetterReason::no_resident());
        }
    }
}
