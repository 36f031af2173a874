//! Answers an instance that asks from its `terminate` whether its resident ends for good.

use std::sync::Arc;

use starlings_runtime::internal::hosting::{NodeForHosting, PidForHosting};
use starlings_runtime::{AnyPid, Cx, ExitReason};
use tokio::sync::oneshot;

use super::Roster;
use crate::host::Host;
use crate::host::starting::judged_reason;
use crate::proto::resident::{Departure, FateVerdict, Origin, ResidentFate, ShardResidents};

/// Goes to the host on the instance's node. If the host drops it, the fate is unknown.
#[derive(Debug)]
pub(crate) struct FateAsked {
    pub(crate) key: Arc<str>,
    pub(crate) pid: AnyPid,
    pub(crate) reason: ExitReason,
    /// Set when the host sends it to itself, after it has waited for the other hosts.
    pub(crate) is_confirmed: Option<bool>,
    pub(crate) is_decided: bool,
    pub(crate) answer: oneshot::Sender<ResidentFate>,
}

impl Host {
    pub(in crate::host) fn on_fate_asked(&mut self, mut asked: FateAsked, cx: &Cx<Self>) {
        let Some(roster) = self.residents.as_ref().map(|residents| residents.roster.clone()) else {
            return;
        };
        let Some((departure, taken)) = self.departure(&roster, &asked) else { return };
        if departure.is_finishing {
            let instance = departure.instance;
            self.apply(&asked.key, cx, |rules, view| rules.on_finishing(view, instance, taken));
        }
        let finish =
            match self.decide(&asked.key, |rules, view| rules.on_fate_asked(view, departure)) {
                Some(FateVerdict::Confirm { finish }) => finish,
                Some(FateVerdict::Answer(fate)) => {
                    // Lost hosts may return with a higher claim to the shard, which must not undo an end that was told.
                    let lacks_majority =
                        self.decide(&asked.key, |_, view| view.standing.lacks_majority);
                    if fate == ResidentFate::Ends
                        && (asked.is_decided || lacks_majority == Some(true))
                        && let Some(Origin { run, .. }) = roster.record(&asked.key).finish
                    {
                        self.apply(&asked.key, cx, |_, view| {
                            ShardResidents::on_finish_decided(view, run)
                        });
                    }
                    let _ = asked.answer.send(fate);
                    return;
                }
                None => return,
            };

        if let Some(origin) = finish {
            roster.finish(&asked.key, origin);
        }
        let host = self.pid.clone();
        cx.task(async move {
            let reach = roster.confirm().await;
            asked.is_confirmed = Some(reach.is_majority(roster.count_hosts()));
            asked.is_decided = roster.decides_finish(reach);
            roster.node().notify(&host, asked);
        });
    }

    /// Returns `None` unless the instance that asks is in `terminate`. Also returns how many messages it has taken.
    fn departure(&self, roster: &Roster, asked: &FateAsked) -> Option<(Departure, u64)> {
        let shard = self.shard_of(&asked.key);
        let life = self.table.life(shard, &asked.key)?;
        let instances = [life.current(), life.stopping().map(|stopping| &stopping.instance)];
        let instance =
            instances.into_iter().flatten().find(|one| one.pid.as_ref() == Some(&asked.pid))?;
        if !instance.handoff.is_terminating() {
            return None;
        }

        let node = self.service.node();
        let has_lost = self.has_lost(shard) || node.has_lost_conflict(&asked.pid);
        let (side, now) = (roster.side().unwrap_or_default(), self.service.now());
        let hosts = self.service.read(|state| state.hosts(&self.kind));
        let departure = Departure {
            instance: instance.id,
            is_finishing: judged_reason(asked.reason.clone(), &instance.handoff).is_normal(),
            has_lost_conflict: has_lost,
            has_other_hosts: hosts
                .iter()
                .any(|host| !host.is_local() && !host.is_on_stopping_node()),
            has_lost_hosts: side.has_lost_hosts(now),
            is_node_leaving: node.is_leaving(),
            is_confirmed: asked.is_confirmed,
        };
        Some((departure, instance.handoff.taken_messages()))
    }
}
