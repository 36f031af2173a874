//! When operators are told of residents that have lost their node, have run twice, or are spread unevenly.

use std::time::Duration;

use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdMap;

/// How long residents may be spread unevenly before that is a problem. Short-lived ones even out within a minute.
const LOPSIDED_WAIT: Duration = Duration::from_secs(60);

/// The smallest mean number of residents on a host from which a host with a third of that is unlikely to be chance.
const LOPSIDED_MEAN_MIN: usize = 15;

#[derive(Default)]
pub(crate) struct Warnings {
    /// The residents that have not been reported yet.
    counts: OrdMap<Incident, Count>,
    /// Set while this host has the most residents of a kind that is spread unevenly.
    lopsided: Option<Lopsided>,
}

/// What has happened to a resident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Incident {
    Restarted,
    RanTwice,
}

#[derive(Default)]
pub(crate) struct Count {
    pub(crate) residents: usize,
    pub(crate) with_checkpoint: usize,
}

/// The residents on this host and on the emptiest one, after they have been spread unevenly for a while.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Imbalance {
    pub(crate) most: usize,
    pub(crate) fewest: usize,
    /// Whether it is reported for the first time.
    pub(crate) is_new: bool,
}

struct Lopsided {
    since: Duration,
    is_reported: bool,
}

impl Incident {
    /// The kind of the event.
    pub(crate) const fn kind(self) -> &'static str {
        match self {
            Self::Restarted => "ResidentsRestarted",
            Self::RanTwice => "ResidentsRanTwice",
        }
    }

    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::Restarted => {
                "residents started again here because their node was lost; those without a checkpoint have lost their state"
            }
            Self::RanTwice => {
                "residents ran both here and on another node; this node has stopped its instances, and their checkpoints are discarded"
            }
        }
    }
}

impl Warnings {
    pub(crate) fn count(&mut self, incident: Incident, has_checkpoint: bool) {
        let count = self.counts.entry(incident).or_default();
        count.residents += 1;
        count.with_checkpoint += usize::from(has_checkpoint);
    }

    pub(crate) fn take_counts(&mut self) -> OrdMap<Incident, Count> {
        std::mem::take(&mut self.counts)
    }

    /// Takes the number of residents on each host. Only the fullest host reports an imbalance.
    pub(crate) fn check_balance(
        &mut self,
        now: Duration,
        loads: &OrdMap<NodeId, usize>,
        own: &NodeId,
    ) -> Option<Imbalance> {
        let fullest = loads.iter().max_by_key(|(_, load)| **load);
        let counts: Vec<usize> = loads.values().copied().collect();
        if !is_lopsided(&counts) || fullest.is_none_or(|(host, _)| host != own) {
            self.lopsided = None;
            return None;
        }

        let lopsided = self.lopsided.get_or_insert(Lopsided { since: now, is_reported: false });
        if now < lopsided.since + LOPSIDED_WAIT {
            return None;
        }

        let is_new = !std::mem::replace(&mut lopsided.is_reported, true);
        Some(Imbalance { most: *counts.iter().max()?, fewest: *counts.iter().min()?, is_new })
    }
}

/// Whether some host has less than a third of its share, given the number of residents on each.
pub(super) fn is_lopsided(loads: &[usize]) -> bool {
    let Some(fewest) = loads.iter().min() else { return false };
    let mean = loads.iter().sum::<usize>() / loads.len();
    mean >= LOPSIDED_MEAN_MIN && 3 * fewest < mean
}
