//! The sessions between simulated nodes. Actors learn of a lost session one at a time.

use super::*;

/// One node's state for one incarnation of another node.
pub(super) struct Side {
    pub(super) epoch: u64,
    /// The signals that are buffered for the next session, each with its sender.
    kept: Vec<(usize, AnyPid, Signal)>,
    /// The actors that have not been notified of a loss yet, each with the epoch that ended.
    untold: VecDeque<(usize, u64, ExitReason)>,
}

impl Default for Side {
    fn default() -> Self {
        Self { epoch: 1, kept: Vec::new(), untold: VecDeque::new() }
    }
}

impl World {
    /// Sends a signal over this session or the next. Returns its epoch, or the reason why it cannot be sent.
    pub(super) fn send(
        &mut self,
        from: usize,
        to: &AnyPid,
        signal: Signal,
    ) -> Result<u64, ExitReason> {
        let here = self.actors[from].node;
        let there = self.actors[index(to)].node;
        let incarnation = to.instance().incarnation.0;
        let met = self.peers.get(&(here, there)).copied();
        if here == there || met == Some(incarnation) && self.whole.contains(&pair(here, there)) {
            self.ways.entry((from, index(to))).or_default().push_back(signal);
        } else if met != Some(incarnation) {
            let side = self.sides.entry((here, to.instance().clone())).or_default();
            if met > Some(incarnation) {
                return Err(ExitReason::NoProc);
            }
            if side.kept.is_empty() && self.random.below(4) == 0 {
                return Err(ExitReason::NoConnection);
            }
            side.kept.push((from, to.clone(), signal));
        }
        Ok(self.sides.entry((here, to.instance().clone())).or_default().epoch)
    }

    /// Establishes a session, unless an actor has not been notified of the previous session's loss yet.
    fn connect(&mut self, here: usize, there: usize) {
        let ways = [(here, there), (there, here)];
        let ends = ways.map(|(of, to)| (of, instance(to, self.incarnations[to])));
        let has_untold =
            |end| self.sides.get(end).is_some_and(|side: &Side| !side.untold.is_empty());
        let is_met = ways.iter().any(|way| self.peers.contains_key(way));
        if here == there || is_met || ends.iter().any(has_untold) {
            return;
        }
        self.peers.insert((here, there), self.incarnations[there]);
        self.peers.insert((there, here), self.incarnations[here]);
        self.whole.insert(pair(here, there));
        for end in ends {
            for (from, to, signal) in std::mem::take(&mut self.sides.entry(end).or_default().kept) {
                self.ways.entry((from, index(&to))).or_default().push_back(signal);
            }
        }
    }

    /// Fails a dial for which signals are buffered, if there is one.
    pub(super) fn dial_in_vain(&mut self) -> bool {
        let is_met = |of: usize, there: &NodeInstance| {
            (0..self.incarnations.len()).any(|to| {
                let met = self.peers.get(&(of, to));
                met.is_some_and(|incarnation| instance(to, *incarnation) == *there)
            })
        };
        let waits = |((of, there), side): &(&(usize, NodeInstance), &Side)| {
            !side.kept.is_empty() && !is_met(*of, there)
        };
        let waiting: Vec<_> = self.sides.iter().filter(waits).map(|(end, _)| end.clone()).collect();
        let nth = self.random.below(waiting.len().max(1));
        let Some((here, there)) = waiting.get(nth) else { return false };
        self.end_epoch(*here, there, &ExitReason::NoConnection);
        true
    }

    /// Ends an epoch, and queues a notification of the loss for each of the node's actors.
    fn end_epoch(&mut self, here: usize, there: &NodeInstance, reason: &ExitReason) {
        self.losses += 1;
        let side = self.sides.entry((here, there.clone())).or_default();
        let own = (0..self.actors.len()).filter(|me| self.actors[*me].node == here);
        side.untold.extend(own.map(|me| (me, side.epoch, reason.clone())));
        side.kept.clear();
        side.epoch += 1;
    }

    /// Lets a node notice that its session is broken, if it is.
    pub(super) fn detect_loss(&mut self, here: usize, there: usize) -> bool {
        if self.whole.contains(&pair(here, there)) {
            return false;
        }
        let Some(incarnation) = self.peers.remove(&(here, there)) else { return false };
        let nodes: Vec<_> = self.actors.iter().map(|actor| actor.node).collect();
        self.ways.retain(|(from, to), _| (nodes[*from], nodes[*to]) != (there, here));
        self.end_epoch(here, &instance(there, incarnation), &ExitReason::NoConnection);
        true
    }

    /// Notifies one more actor of a loss, if any is waiting.
    pub(super) fn tell(&mut self) -> bool {
        let waits = self.sides.iter_mut().filter(|(_, side)| !side.untold.is_empty());
        let mut waits: Vec<_> = waits.collect();
        let nth = self.random.below(waits.len().max(1));
        let Some(((_, there), side)) = waits.get_mut(nth) else { return false };
        let Some((me, epoch, reason)) = side.untold.pop_front() else { return false };
        let actor = &mut self.actors[me];
        if actor.ended.is_none() {
            let loss = actor.bonds.lose(there, epoch, &reason);
            actor.mailbox.extend(loss.monitors.map(Event::Lost));
            loss.links.into_iter().for_each(|effect| self.apply_effect(me, effect));
        }
        true
    }

    /// Applies a random event to a session or a node.
    pub(super) fn fail(&mut self) {
        let nodes = self.incarnations.len();
        let here = self.random.below(nodes);
        let there = self.random.below(nodes);
        match self.random.below(16) {
            0 => self.start(here),
            1..4 => drop(self.whole.remove(&pair(here, there))),
            4 => drop(self.dial_in_vain()),
            5..10 => self.connect(here, there),
            _ => drop(self.detect_loss(here, there)),
        }
    }
}
