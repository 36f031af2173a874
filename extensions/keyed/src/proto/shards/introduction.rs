//! Holds back a new host until its peers have acknowledged its candidacy.
//!
//! By then it has received the candidacies and claims that they made before they knew of it, however slow the network is. So of
//! two hosts, either both rank each other, or one sees the other's claims.

use std::time::Duration;

use starlings_runtime::internal::hosting::INTRODUCTION_MAX;

use super::{Context, Shards};

#[derive(Debug, Clone, Copy)]
pub(super) struct Introduction {
    /// The position of the candidacy among this node's facts.
    position: u64,
    /// When the host stops waiting for silent peers.
    pub(super) until: Duration,
}

impl Shards {
    /// Begins the wait for the candidacy that has just been published.
    pub(super) fn introduce(&mut self, cx: &Context<'_>) {
        let position = cx.names.facts().own().position();
        if !cx.names.facts().is_acknowledged(position) {
            self.introduction = Some(Introduction { position, until: cx.now + INTRODUCTION_MAX });
        }
    }

    pub(in crate::proto) const fn is_new(&self) -> bool {
        self.introduction.is_some()
    }

    /// Begins the elections of the free shards if the wait is over.
    pub(in crate::proto) fn check_introduction(&mut self, cx: &mut Context<'_>) {
        let Some(Introduction { position, until }) = self.introduction else { return };
        if cx.now < until && !cx.names.facts().is_acknowledged(position) {
            return;
        }

        self.introduction = None;
        for shard in 0..self.shape.slots {
            self.reconcile(cx, shard);
        }
    }
}
