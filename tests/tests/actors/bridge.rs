//! Connects two nodes without a network. The bridge delivers envelopes immediately and in order, unless the test holds
//! them back. Held envelopes can be delivered as if each sender had its own lane.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_runtime::internal::transport::{
    Outlet, OutletError, SessionInfo, SessionIngress, Urgency,
};
use starlings_runtime::{BoxFuture, DownReason, Envelope, LaneKey, Node, NodeId, WireError};

/// One direction of a bridge.
#[derive(Debug, Default)]
struct Direction {
    far: OnceLock<Arc<SessionIngress>>,
    state: Mutex<DirectionState>,
    /// Held by the delivering thread, so that envelopes stay in order and none arrives after the session has closed.
    turn: Mutex<()>,
    interlude: Mutex<Option<Interlude>>,
    /// The reason for which a node asked to close the session, if one did.
    closed: OnceLock<DownReason>,
}

/// Runs before the next envelope is sent.
struct Interlude(Box<dyn FnOnce() + Send>);

impl fmt::Debug for Interlude {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interlude")
    }
}

#[derive(Debug, Default)]
struct DirectionState {
    sent: VecDeque<(LaneKey, Vec<u8>)>,
    /// If set, envelopes are delivered as if each key had its own lane, all equally fast. The value is the seed that picks
    /// the next lane.
    lanes: Option<u64>,
    /// How many more envelopes may be delivered, or `None` for no limit.
    permits: Option<usize>,
    cut: bool,
    /// The size of the longest envelope that is accepted, or `None` for no limit.
    bytes_max: Option<usize>,
    is_congested: bool,
    /// Whether all envelopes are refused, as by a session that may be about to close because it is idle.
    frozen: bool,
}

impl Direction {
    fn next(&self) -> Option<Vec<u8>> {
        let mut state = self.state.lock();
        if state.permits == Some(0) {
            return None;
        }
        let envelope = state.pop()?;
        if let Some(permits) = &mut state.permits {
            *permits -= 1;
        }
        Some(envelope)
    }

    fn is_waiting(&self) -> bool {
        let state = self.state.lock();
        !state.sent.is_empty() && state.permits != Some(0)
    }

    /// Delivers the envelopes that are permitted. If another thread is already delivering, that thread delivers these too.
    fn pump(&self) {
        while self.is_waiting() {
            let Some(turn) = self.turn.try_lock() else {
                return;
            };
            while let Some(envelope) = self.next() {
                self.far.get().unwrap().deliver(&envelope).unwrap();
            }
            drop(turn);
        }
    }

    fn permit(&self, permits: Option<usize>) {
        self.state.lock().permits = permits;
        self.pump();
    }
}

impl DirectionState {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let key = self.sent.front()?.0;
        let key = self.lanes.as_mut().map_or(key, |random| {
            let keys: BTreeSet<_> = self.sent.iter().map(|(key, _)| key.0).collect();
            *random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let nth = (*random >> 33) as usize % keys.len();
            LaneKey(keys.into_iter().nth(nth).unwrap())
        });
        let at = self.sent.iter().position(|(of, _)| *of == key)?;
        self.sent.remove(at).map(|(_, envelope)| envelope)
    }
}

impl Outlet for Direction {
    fn send(
        &self,
        lane: LaneKey,
        urgency: Urgency,
        encode: &mut dyn FnMut(&mut Envelope) -> Result<(), WireError>,
    ) -> Result<(), OutletError> {
        let mut envelope = Envelope::default();
        encode(&mut envelope).map_err(|error| OutletError::Encode(error.to_string()))?;
        let bytes = Vec::from(envelope);
        let interlude = self.interlude.lock().take();
        if let Some(Interlude(interlude)) = interlude {
            interlude();
        }
        {
            let mut state = self.state.lock();
            if state.frozen {
                return Err(OutletError::Idle);
            }
            if state.cut {
                return Err(OutletError::Closed);
            }
            if state.bytes_max.is_some_and(|bytes_max| bytes.len() > bytes_max) {
                return Err(OutletError::Overloaded);
            }
            if state.is_congested && urgency == Urgency::Refusable {
                return Err(OutletError::Overloaded);
            }
            state.sent.push_back((lane, bytes));
        }
        self.pump();
        Ok(())
    }

    fn ready(self: Arc<Self>, _: LaneKey) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn close(&self, reason: DownReason) {
        let _ = self.closed.set(reason);
    }
}

/// A session between two nodes.
#[derive(Debug)]
pub(crate) struct Bridge {
    ends: [Arc<SessionIngress>; 2],
    directions: [Arc<Direction>; 2],
    first: NodeId,
}

impl Bridge {
    pub(crate) fn between(a: &Node, b: &Node) -> Self {
        let directions = [Arc::new(Direction::default()), Arc::new(Direction::default())];
        // Envelopes that were buffered for the session are sent immediately, before the other end exists.
        directions.iter().for_each(|direction| direction.permit(Some(0)));
        let up = |here: &Node, there: &Node, direction: &Arc<Direction>| {
            let greeting = there.ingress().greeting();
            let info = SessionInfo { peer: there.instance().clone(), hidden: false, greeting };
            Arc::new(
                here.ingress().session_up(info, Arc::clone(direction) as Arc<dyn Outlet>).unwrap(),
            )
        };
        let ends = [up(a, b, &directions[0]), up(b, a, &directions[1])];
        directions[0].far.set(Arc::clone(&ends[1])).unwrap();
        directions[1].far.set(Arc::clone(&ends[0])).unwrap();
        directions.iter().for_each(|direction| direction.permit(None));
        Self { ends, directions, first: a.name().clone() }
    }

    /// Runs `interlude` just before `node` sends its next envelope.
    pub(crate) fn before_next(&self, node: &Node, interlude: impl FnOnce() + Send + 'static) {
        *self.direction(node).interlude.lock() = Some(Interlude(Box::new(interlude)));
    }

    /// Closes the session on both nodes. Held envelopes are lost.
    pub(crate) fn cut(&self) {
        self.close();
        self.end_for(&DownReason::Closed);
    }

    /// Begins to close the session: nothing more is delivered, but the nodes are not told yet.
    pub(crate) fn close(&self) {
        for direction in &self.directions {
            let mut state = direction.state.lock();
            state.cut = true;
            state.sent.clear();
        }
    }

    fn end_for(&self, reason: &DownReason) {
        let _nobody_delivers = self.directions.each_ref().map(|direction| direction.turn.lock());
        self.ends.iter().for_each(|end| end.down(reason.clone()));
    }

    /// If one node knows that the session is over, waits until both do. A new session is possible only after that.
    pub(crate) fn await_end(&self) {
        drop(self.directions.each_ref().map(|direction| direction.turn.lock()));
    }

    /// From now on, refuses envelopes from `from` that are longer than `bytes_max`.
    pub(crate) fn refuse_above(&self, from: &Node, bytes_max: usize) {
        self.direction(from).state.lock().bytes_max = Some(bytes_max);
    }

    /// Sets whether the lanes of `from` are above their soft limit, where they accept only forced envelopes.
    pub(crate) fn set_congested(&self, from: &Node, is_congested: bool) {
        self.direction(from).state.lock().is_congested = is_congested;
    }

    /// From now on, refuses envelopes from `from`, like a session that may be about to close because it is idle.
    pub(crate) fn freeze(&self, from: &Node) {
        self.direction(from).state.lock().frozen = true;
    }

    /// Accepts envelopes from `from` again, so that the session continues.
    pub(crate) fn thaw(&self, from: &Node) {
        self.direction(from).state.lock().frozen = false;
        self.end(from).resumed();
    }

    /// Why a node asked to close the session, if it did. The session continues until it is [cut](Self::cut).
    pub(crate) fn closed_by(&self, node: &Node) -> Option<DownReason> {
        self.direction(node).closed.get().cloned()
    }

    /// Whether a node needs the session.
    pub(crate) fn is_needed(&self, at: &Node) -> bool {
        self.end(at).is_needed()
    }

    /// Closes the session on both nodes as idle.
    pub(crate) fn end_idle(&self) {
        self.directions.iter().for_each(|direction| direction.state.lock().frozen = true);
        self.end_for(&DownReason::Idle);
    }

    fn end(&self, of: &Node) -> &SessionIngress {
        &self.ends[usize::from(*of.name() != self.first)]
    }

    /// Holds back what `from` sends from now on.
    pub(crate) fn hold(&self, from: &Node) {
        self.direction(from).permit(Some(0));
    }

    /// How many envelopes of `from` are held back, not counting announcements.
    pub(crate) fn held(&self, from: &Node) -> usize {
        let state = self.direction(from).state.lock();
        state.sent.iter().filter(|sent| !is_announcement(&sent.1)).count()
    }

    /// The envelopes of `from` that are held back.
    pub(crate) fn envelopes(&self, from: &Node) -> Vec<Vec<u8>> {
        self.direction(from)
            .state
            .lock()
            .sent
            .iter()
            .map(|(_, envelope)| envelope.clone())
            .collect()
    }

    /// Delivers the oldest envelope of `from` that is held back.
    pub(crate) fn release_one(&self, from: &Node) {
        self.direction(from).permit(Some(1));
        self.direction(from).permit(Some(0));
    }

    /// Delivers everything that is held back, and all that comes later.
    pub(crate) fn release(&self, from: &Node) {
        self.direction(from).permit(None);
    }

    /// When the held envelopes of `from` are delivered, preserves their order only within each key.
    pub(crate) fn shuffle_lanes(&self, from: &Node, seed: u64) {
        self.direction(from).state.lock().lanes = Some(seed);
    }

    fn direction(&self, from: &Node) -> &Direction {
        &self.directions[usize::from(*from.name() != self.first)]
    }
}

/// Whether an envelope announces versions of methods, as a node does when a session opens or a type first starts.
pub(crate) fn is_announcement(envelope: &[u8]) -> bool {
    envelope.first() == Some(&53)
}
