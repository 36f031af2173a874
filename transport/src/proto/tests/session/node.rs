//! One simulated node: the transport's pure state machines, with a minimal driver.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use starlings_runtime::{DownReason, NodeId, NodeInstance};
use starlings_simulator::world::Random;

use crate::Cookie;
use crate::proto::bulk::{Incoming, Outgoing, Piece};
use crate::proto::handshake::{self, Claim, Dialler, Listener, ListenerInput, Party};
use crate::proto::peers::{self, SessionKey, Side};
use crate::proto::session::{
    self, Ending, Facts, IdleRules, PathEvent, PathRules, RESUME_PATIENCE_DEFAULT, Sequence,
};
use crate::wire::{
    After, CONTROL_LANE, Goodbye, Handshake, Hello, Idle, NewPulse, Opening, Pulse, SERVICE_LANES,
    SocketEnds, Versions,
};

mod paths;

use paths::{Paths, Report, Request};

/// The lanes that every handshake requests: control, two user lanes and bulk. The service lane counts as one more user
/// lane.
pub(crate) const LANES: u8 = 4;

/// The numbers of senders and receivers on each node.
const SENDERS: u64 = 4;
const RECEIVERS: u64 = 5;

/// How many fragments of long messages a node writes at a time.
const PIECES: usize = 3;

/// The size of a long message, which is sent in fragments of 64 KiB.
const LONG_BYTES: usize = 150_000;

/// How long a dial or an accepted handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies a connection.
pub(crate) type ConnectionId = u64;

/// The next message of a connection, or how that has ended.
type Arrival = Result<Message, Ending>;

/// What travels on a connection.
#[derive(Debug, Clone)]
pub(crate) enum Message {
    Hello(Box<Hello>),
    Handshake(Handshake),
    Frame(u32, Frame),
    Request(Request),
    /// Answers a request.
    Answer {
        has_session: bool,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum Frame {
    Envelope(Envelope),
    /// A fragment, and the message that it belongs to.
    Fragment(Piece, Envelope),
    Delivered(u32),
    Idle(Idle),
    Pulse(NewPulse),
    Heartbeat,
    Report(Report),
    Sockets(Vec<SocketEnds>),
    Goodbye(Goodbye),
    /// The end of the control lane in one direction, while the other direction stays open.
    End,
}

/// A message of the workload, with enough information to check its destination and its order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) from: NodeInstance,
    pub(crate) to: NodeInstance,
    pub(crate) sender: u64,
    pub(crate) receiver: u64,
    /// How the receiver is addressed.
    pub(crate) address: Address,
    /// The sequence number among all envelopes from this incarnation to that node.
    pub(crate) number: u64,
    /// The sequence number from this sender to this receiver in this session. It is set when the envelope is sent.
    pub(crate) place: u64,
    pub(crate) is_long: bool,
}

/// The ways to address a receiver. A sender mixes them, and its messages must still not overtake each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Address {
    Pid,
    Name,
    /// The slot in which the receiver waits for the reply to a call.
    Answer,
}

impl Envelope {
    /// The key that selects the lane. As in the runtime, it depends on the sender and not on the address.
    fn lane_key(&self) -> u64 {
        self.sender
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Input {
    /// A peer has dialed this node.
    Accepted(ConnectionId),
    Received(ConnectionId, Message),
    Ended(ConnectionId, Ending),
    /// The user wants a session.
    Connect(NodeId),
    Disconnect(NodeId),
    /// The user sends one envelope to each peer, including peers whose sessions were closed as idle.
    Say,
    /// Writes all pending fragments of long messages.
    Write,
    /// The user needs all sessions from now on, or none of them.
    Need(bool),
    /// The user changes the heartbeat settings of all sessions.
    Beat(Pulse),
    Stop,
    Elapsed,
}

#[derive(Debug, Clone)]
pub(crate) enum Output {
    Open(ConnectionId, NodeId),
    Send(ConnectionId, Message),
    /// Closes or resets a connection, so that the other end sees this.
    Close(ConnectionId, Ending),
    Up(NodeInstance, SessionKey),
    /// A session is down. The set has the receivers and numbers of accepted envelopes that carry over to the next
    /// session.
    Down(NodeInstance, SessionKey, DownReason, BTreeSet<(u64, u64)>),
    /// The user's envelope was accepted for sending.
    Accepted(Envelope),
    /// The envelopes that were accepted for a peer can no longer be sent.
    Dropped(NodeInstance),
    Delivered(SessionKey, Envelope),
    /// A session has moved to new connections.
    Resumed,
    /// A session has found one of its lanes stalled.
    Stalled,
    /// A session has concluded that its peer has died.
    Died(NodeInstance),
}

#[derive(Debug)]
struct Pending {
    step: Step,
    expires: Duration,
}

#[derive(Debug)]
enum Step {
    Dialling(Box<Dialler>, NodeId, SessionKey, u8),
    Listening(Box<Listener>, Option<Claim>),
}

#[derive(Debug)]
struct Live {
    peer: NodeInstance,
    key: SessionKey,
    state: session::State,
    lanes: Vec<Lane>,
    /// `None` if the session cannot be resumed.
    paths: Option<Paths>,
    /// How many envelopes each sender sent to each receiver.
    places: BTreeMap<(u64, u64), u64>,
    outgoing: Outgoing,
    /// The messages that are queued on the bulk lane.
    long: VecDeque<(u32, Envelope)>,
    sent_long: u32,
    incoming: Incoming,
    /// A long message that is waiting for a user lane to catch up. It holds up the rest of the bulk lane.
    waiting: Option<(u32, After, Envelope)>,
    held: VecDeque<Option<Message>>,
    /// Whether the session is frozen for an idle close. Meanwhile, new envelopes are buffered in `kept`.
    is_frozen: bool,
    kept: Vec<Envelope>,
    is_used: bool,
    /// For a closed session, when its readers stop and it is reported down.
    down_at: Option<(Duration, DownReason)>,
}

#[derive(Debug, Default)]
struct Lane {
    connection: ConnectionId,
    out_seq: u32,
    is_finished: bool,
    incoming: Sequence,
    /// The number of frames received.
    delivered: u32,
}

type ParkKey = (NodeId, SessionKey);

#[derive(Debug)]
pub(crate) struct Node {
    party: Party,
    random: Random,
    peers: peers::State,
    pending: BTreeMap<ConnectionId, Pending>,
    /// The connections that have finished their handshakes and wait for their session to come up, by lane.
    parked: BTreeMap<ParkKey, BTreeMap<u8, ConnectionId>>,
    /// The messages that have arrived on parked connections, and on those of incomplete paths.
    unread: BTreeMap<ConnectionId, Vec<Arrival>>,
    /// The negotiated version and heartbeat settings of each session that is being opened.
    agreed: BTreeMap<ParkKey, [Pulse; 2]>,
    live: BTreeMap<NodeId, Live>,
    /// The envelopes that wait for a new session, for peers whose last session was closed as idle.
    kept: BTreeMap<NodeId, (NodeInstance, Vec<Envelope>)>,
    close_idle: Option<Duration>,
    patience: Duration,
    pub(crate) is_behind_proxy: bool,
    needs: bool,
    numbers: BTreeMap<NodeId, u64>,
    next_connection: ConnectionId,
    now: Duration,
    out: Vec<Output>,
}

impl Live {
    fn bulk_lane(&self) -> u8 {
        u8::try_from(self.lanes.len() - 1).unwrap()
    }
}

impl Node {
    pub(crate) fn new(me: NodeInstance, mut random: Random, first: ConnectionId) -> Self {
        let pulse = any_pulse(&mut random);
        let (shortest, longest) = (Duration::from_millis(100), Duration::from_millis(1000));
        let close_idle = random.chance(600).then(|| random.between(shortest, longest));
        let patience =
            if random.chance(200) { Duration::from_secs(3) } else { RESUME_PATIENCE_DEFAULT };
        Self {
            patience,
            is_behind_proxy: random.chance(300),
            peers: peers::State::new(me.node.clone(), HANDSHAKE_TIMEOUT),
            party: Party {
                me,
                versions: Versions::ALL,
                hidden: false,
                pulse,
                lanes: LANES,
                unpacks: false,
                allows_plain: true,
            },
            random,
            pending: BTreeMap::new(),
            parked: BTreeMap::new(),
            unread: BTreeMap::new(),
            agreed: BTreeMap::new(),
            live: BTreeMap::new(),
            kept: BTreeMap::new(),
            close_idle,
            needs: false,
            numbers: BTreeMap::new(),
            next_connection: first,
            now: Duration::ZERO,
            out: Vec::new(),
        }
    }

    pub(crate) fn me(&self) -> &NodeInstance {
        &self.party.me
    }

    /// Returns the peer and the key of each session.
    pub(crate) fn sessions(&self) -> Vec<(NodeInstance, SessionKey)> {
        let live = self.live.values();
        live.map(|live| (live.peer.clone(), live.key)).collect()
    }

    pub(crate) fn is_patient(&self) -> bool {
        self.patience > RESUME_PATIENCE_DEFAULT
    }

    pub(crate) fn can_resume(&self, peer: &NodeId) -> bool {
        self.live.get(peer).is_some_and(|live| live.paths.is_some())
    }

    /// Whether the session with a peer has a path whose sockets both ends announce.
    pub(crate) fn has_sockets_of(&self, peer: &NodeId) -> bool {
        self.live.get(peer).is_some_and(|live| live.state.is_direct_and_answering())
    }

    pub(crate) fn deadline(&self) -> Option<Duration> {
        let sessions = self.live.values().filter_map(|live| {
            let down_at = live.down_at.as_ref().map(|(at, _)| *at);
            let dial_at = live.paths.as_ref().and_then(Paths::deadline);
            down_at.or_else(|| live.state.deadline().into_iter().chain(dial_at).min())
        });
        let pending = self.pending.values().map(|pending| pending.expires);
        sessions.chain(pending).chain(self.peers.deadline()).min()
    }

    pub(crate) fn handle(&mut self, now: Duration, input: Input) -> Vec<Output> {
        self.now = now;
        match input {
            Input::Accepted(connection) => {
                let nonce = self.nonce();
                let listener = Listener::new(self.party.clone(), cookie(), nonce);
                self.begin(connection, Step::Listening(Box::new(listener), None));
            }
            Input::Received(connection, message) => self.on_item(connection, Ok(message)),
            Input::Ended(connection, ending) => self.on_item(connection, Err(ending)),
            Input::Connect(node) => self.connect(&node),
            Input::Disconnect(node) => {
                self.decide(peers::Input::Disconnect(node));
            }
            Input::Say => self.say(),
            Input::Write => {
                let nodes: Vec<_> = self.live.keys().cloned().collect();
                nodes.iter().for_each(|node| self.write_pieces(node, usize::MAX));
            }
            Input::Need(needs) => self.needs = needs,
            Input::Beat(pulse) => self.beat(pulse),
            Input::Stop => {
                self.decide(peers::Input::Stop);
            }
            Input::Elapsed => self.on_elapsed(),
        }
        std::mem::take(&mut self.out)
    }

    fn on_elapsed(&mut self) {
        let now = self.now;
        let due = self.pending.iter().filter(|(_, pending)| pending.expires <= now);
        let due: Vec<_> = due.map(|(connection, _)| *connection).collect();
        for connection in due {
            self.drop_pending(connection);
        }
        self.decide(peers::Input::Elapsed);
        let nodes: Vec<_> = self.live.keys().cloned().collect();
        for node in nodes {
            self.tell(&node, session::Input::Elapsed);
            self.on_paths_elapsed(&node);
            let down_at = self.live.get(&node).and_then(|live| live.down_at.clone());
            if let Some((_, reason)) = down_at.filter(|(at, _)| *at <= now) {
                self.down(&node, reason);
            }
        }
    }

    fn begin(&mut self, connection: ConnectionId, step: Step) {
        let expires = self.now + HANDSHAKE_TIMEOUT;
        self.pending.insert(connection, Pending { step, expires });
    }

    fn on_item(&mut self, connection: ConnectionId, item: Arrival) {
        if let Some(unread) = self.unread.get_mut(&connection) {
            return unread.push(item);
        }
        if self.pending.contains_key(&connection) {
            return match item {
                Ok(Message::Request(request)) => {
                    self.pending.remove(&connection);
                    self.on_request(connection, &request);
                }
                Ok(message) => self.on_handshake(connection, message),
                Err(_) => self.drop_pending(connection),
            };
        }
        if let Some(node) = self.dialled_for(connection) {
            return self.on_answer(&node, connection, item);
        }
        let mut live = self.live.iter();
        let found = live.find_map(|(node, live)| {
            let mut lanes = (0..).zip(&live.lanes);
            let (lane, _) = lanes.find(|(_, lane)| lane.connection == connection)?;
            Some((node.clone(), lane))
        });
        if let Some((node, lane)) = found {
            self.on_stream(&node, lane, item);
        }
    }

    fn on_handshake(&mut self, connection: ConnectionId, message: Message) {
        let mut outbox = Vec::new();
        match self.pending.get_mut(&connection).map(|pending| &mut pending.step) {
            Some(Step::Dialling(dialler, ..)) => {
                let message = match message {
                    Message::Handshake(message) => Some(message),
                    Message::Hello(_)
                    | Message::Frame(..)
                    | Message::Request(_)
                    | Message::Answer { .. } => None,
                };
                dialler.handle(message, &mut outbox);
            }
            Some(Step::Listening(listener, _)) => {
                let input = match message {
                    Message::Hello(hello) => ListenerInput::Opened(Opening::Hello(hello)),
                    Message::Handshake(message) => ListenerInput::Received(Some(message)),
                    Message::Frame(..) | Message::Request(_) | Message::Answer { .. } => {
                        ListenerInput::Received(None)
                    }
                };
                listener.handle(input, &mut outbox);
            }
            None => {}
        }
        for output in outbox {
            self.on_handshake_output(connection, output);
        }
    }

    fn on_handshake_output(&mut self, connection: ConnectionId, output: handshake::Output) {
        use handshake::Output as From;
        match output {
            From::Send(message) => self.send(connection, Message::Handshake(message)),
            From::Challenged => {
                if let Some((node, key, _)) = self.lane_of(connection) {
                    self.decide(peers::Input::Challenged { node, key });
                }
            }
            From::Encrypt => unreachable!("all simulated nodes allow plain text"),
            From::Proven(claim) => self.on_claim(connection, claim),
            From::Done(agreement) => {
                let Some((node, key, lane)) = self.lane_of(connection) else {
                    return;
                };
                self.pending.remove(&connection);
                // Keep the control lane's agreement, which both ends share.
                self.agreed.entry((node.clone(), key)).or_insert(agreement.pulses);
                let parked = self.parked.entry((node, key)).or_default();
                parked.insert(lane, connection);
                self.unread.insert(connection, Vec::new());
                let peer = agreement.peer;
                let lanes = agreement.lanes;
                self.decide(peers::Input::Joined { peer: peer.clone(), key, lane, lanes });
                // Dial the lanes in order, because the listener knows the session only after the control lane.
                let is_under_way = self.parked.contains_key(&(peer.node.clone(), key));
                if key.side == Side::Dialled && lane + 1 < lanes && is_under_way {
                    self.dial(peer.node, key, lane + 1);
                }
            }
            From::Failed(_) => self.drop_pending(connection),
        }
    }

    fn on_claim(&mut self, connection: ConnectionId, claim: Claim) {
        let verdict = self.decide(peers::Input::Claimed(claim.clone()));
        let mut outbox = Vec::new();
        if let Some(Pending { step: Step::Listening(listener, claimed), .. }) =
            self.pending.get_mut(&connection)
        {
            match verdict {
                Some(peers::Output::Refused(refusal)) => {
                    listener.handle(ListenerInput::Refused(refusal), &mut outbox);
                }
                _ => {
                    *claimed = Some(claim);
                    listener.handle(ListenerInput::Admitted { greeting: vec![] }, &mut outbox);
                }
            }
        }
        for output in outbox {
            self.on_handshake_output(connection, output);
        }
    }

    fn lane_of(&self, connection: ConnectionId) -> Option<(NodeId, SessionKey, u8)> {
        match &self.pending.get(&connection)?.step {
            Step::Dialling(_, node, key, lane) => Some((node.clone(), *key, *lane)),
            Step::Listening(_, claim) => claim.as_ref().map(|claim| {
                let key = SessionKey { side: Side::Accepted, id: claim.session };
                (claim.peer.node.clone(), key, claim.lane)
            }),
        }
    }

    fn drop_pending(&mut self, connection: ConnectionId) {
        let lane = self.lane_of(connection);
        self.pending.remove(&connection);
        self.out.push(Output::Close(connection, Ending::Closed));
        if let Some((node, key, _)) = lane {
            self.abandon(&node, key);
            self.decide(peers::Input::Failed { node, key });
        }
    }

    /// Passes an input to `peers`, performs its outputs, and returns the answer if there is one.
    fn decide(&mut self, input: peers::Input) -> Option<peers::Output> {
        let mut outbox = Vec::new();
        self.peers.handle(self.now, input, &mut outbox);
        let mut answer = None;
        for output in outbox {
            match output {
                peers::Output::Dial { node, key } => self.dial(node, key, CONTROL_LANE),
                peers::Output::Abandon { node, key } => self.abandon(&node, key),
                peers::Output::Close { node, reason, .. } => {
                    self.tell(&node, session::Input::Close(reason));
                }
                peers::Output::Up { peer, key } => self.up(peer, key),
                peers::Output::Busy
                | peers::Output::Connected
                | peers::Output::Admitted
                | peers::Output::Refused(_) => answer = Some(output),
            }
        }
        answer
    }

    fn dial(&mut self, node: NodeId, key: SessionKey, lane: u8) {
        let lost = self.peers.last_ended(&node);
        let peer = self.party.me.clone();
        let claim = Claim { peer, session: key.id, lost, lane, lanes: LANES };
        let nonce = self.nonce();
        let (party, wanted) = (self.party.clone(), node.clone());
        let dialler = Dialler::new(party, cookie(), wanted, &claim, vec![], nonce);
        let connection = self.next_connection;
        self.next_connection += 1;
        let hello = Message::Hello(Box::new(dialler.hello().clone()));
        self.out.push(Output::Open(connection, node.clone()));
        self.send(connection, hello);
        self.begin(connection, Step::Dialling(Box::new(dialler), node, key, lane));
    }

    fn abandon(&mut self, node: &NodeId, key: SessionKey) {
        self.agreed.remove(&(node.clone(), key));
        let parked = self.parked.remove(&(node.clone(), key)).unwrap_or_default();
        for connection in parked.into_values() {
            self.unread.remove(&connection);
            self.out.push(Output::Close(connection, Ending::Closed));
        }
        let connections: Vec<_> = self.pending.keys().copied().collect();
        for connection in connections {
            let lane = self.lane_of(connection);
            // Keep accepted connections open, because their dialers must still learn that their claims failed.
            if key.side == Side::Dialled
                && lane.is_some_and(|(of, with, _)| of == *node && with == key)
            {
                self.pending.remove(&connection);
                self.out.push(Output::Close(connection, Ending::Closed));
            }
        }
    }

    fn up(&mut self, peer: NodeInstance, key: SessionKey) {
        let parked = self.parked.remove(&(peer.node.clone(), key)).unwrap();
        let lane = |connection: &ConnectionId| Lane { connection: *connection, ..Lane::default() };
        let node = peer.node.clone();
        let pulses = self.agreed.remove(&(node.clone(), key)).unwrap();
        let lanes = LANES + SERVICE_LANES;
        assert_eq!(parked.len(), usize::from(lanes), "a session is up without its lanes");
        let is_dialler = key.side == Side::Dialled;
        let idle = IdleRules { after: self.close_idle, is_dialler };
        let mut state = session::State::new(self.now, lanes, pulses).with_idle(idle);
        // The id stands for the settings of both ends, which may have turned resuming off.
        let can_resume = !key.id.is_multiple_of(4);
        if can_resume {
            let patience = self.patience;
            state = state.with_paths(PathRules { is_dialler, patience, starts_on_detour: false });
        }
        let live = Live {
            paths: can_resume.then(|| Paths::new(lanes)),
            peer: peer.clone(),
            key,
            state,
            lanes: parked.values().map(lane).collect(),
            places: BTreeMap::new(),
            outgoing: Outgoing::default(),
            long: VecDeque::new(),
            sent_long: 0,
            incoming: Incoming::default(),
            waiting: None,
            held: VecDeque::new(),
            is_frozen: false,
            kept: Vec::new(),
            is_used: false,
            down_at: None,
        };
        let before = self.live.insert(node.clone(), live);
        assert!(before.is_none(), "a session is up before the previous one is down");
        self.out.push(Output::Up(peer.clone(), key));
        self.announce_sockets(&node);
        if pulses[0] != self.party.pulse {
            self.tell(&node, session::Input::NewPulse(self.party.pulse));
        }
        match self.kept.remove(&node) {
            Some((of, kept)) if of == peer => {
                kept.into_iter().for_each(|envelope| self.transmit(&node, envelope));
            }
            Some((of, _)) => self.out.push(Output::Dropped(of)),
            None => {}
        }
        self.read_unread(parked.into_values().collect());
    }

    fn read_unread(&mut self, connections: Vec<ConnectionId>) {
        for connection in connections {
            for item in self.unread.remove(&connection).unwrap_or_default() {
                self.on_item(connection, item);
            }
        }
    }

    fn on_frame(&mut self, node: &NodeId, lane: u8, item: Option<Message>) {
        let Some(live) = self.live.get_mut(node) else {
            return;
        };
        if lane == live.bulk_lane() && live.waiting.is_some() {
            return live.held.push_back(item);
        }
        let (Some(message), Some(at)) = (item, live.lanes.get_mut(usize::from(lane))) else {
            return self.tell(node, session::Input::LaneEnded { lane });
        };
        let Message::Frame(seq, frame) = message else {
            return self.tell(node, session::Input::Violated("a handshake".to_owned()));
        };
        if let Err(gap) = at.incoming.take(seq) {
            return self.tell(node, session::Input::Violated(gap.to_string()));
        }
        at.delivered += 1;
        let key = live.key;
        if lane == CONTROL_LANE {
            self.tell(node, session::Input::Heard);
        }
        match frame {
            Frame::Envelope(envelope) => {
                self.out.push(Output::Delivered(key, envelope));
                self.go_on(node);
            }
            Frame::Fragment(piece, envelope) => self.on_fragment(node, piece, envelope),
            Frame::Delivered(message) => {
                let live = self.live.get_mut(node).unwrap();
                assert!(live.outgoing.on_delivered(message), "{message} was never sent");
            }
            Frame::Idle(said) => self.hear_idle(node, said),
            Frame::Pulse(new) => self.tell(node, session::Input::PulseHeard(new)),
            Frame::Heartbeat => {}
            Frame::Report(report) => self.on_report(node, report),
            Frame::Sockets(sockets) => {
                self.tell(node, session::Input::Path(PathEvent::PeersSockets(sockets)));
            }
            Frame::End => self.tell(node, session::Input::LaneEnded { lane }),
            Frame::Goodbye(goodbye) => {
                self.tell(node, session::Input::GoodbyeHeard { lane, goodbye });
            }
        }
    }

    fn on_fragment(&mut self, node: &NodeId, piece: Piece, envelope: Envelope) {
        let live = self.live.get_mut(node).unwrap();
        match live.incoming.take(piece.head, &piece.part().concat()) {
            Ok(None) => {}
            Ok(Some(whole)) => {
                let after = whole.after.unwrap_or(After { lane: CONTROL_LANE, frames: 0 });
                live.waiting = Some((whole.message, after, envelope));
                self.go_on(node);
            }
            Err(error) => self.tell(node, session::Input::Violated(error.to_string())),
        }
    }

    /// Delivers the waiting long message if its user lane has caught up, and then the frames behind it.
    fn go_on(&mut self, node: &NodeId) {
        loop {
            let Some(live) = self.live.get_mut(node) else {
                return;
            };
            let is_due = |(_, after, _): &mut (u32, After, Envelope)| {
                live.lanes[usize::from(after.lane)].delivered >= after.frames
            };
            if let Some((message, _, envelope)) = live.waiting.take_if(is_due) {
                let key = live.key;
                self.out.push(Output::Delivered(key, envelope));
                self.write(node, CONTROL_LANE, Frame::Delivered(message));
                continue;
            }
            let bulk = live.bulk_lane();
            match live.held.pop_front() {
                Some(item) if live.waiting.is_none() => self.on_frame(node, bulk, item),
                Some(item) => return live.held.push_front(item),
                None => return,
            }
        }
    }

    /// Passes an input to a session, and performs its outputs.
    fn tell(&mut self, node: &NodeId, input: session::Input) {
        let Some(live) = self.live.get_mut(node) else {
            return;
        };
        let mut outbox = Vec::new();
        live.state.handle(self.now, input, &mut outbox);
        for output in outbox {
            match output {
                session::Output::Heartbeat => self.write(node, CONTROL_LANE, Frame::Heartbeat),
                session::Output::Pulse(new) => self.write(node, CONTROL_LANE, Frame::Pulse(new)),
                session::Output::Look => {
                    let facts = self.facts(node);
                    self.tell(node, session::Input::Looked(facts));
                }
                session::Output::Idle(said) => self.write(node, CONTROL_LANE, Frame::Idle(said)),
                session::Output::Thaw => {
                    let live = self.live.get_mut(node).unwrap();
                    live.is_frozen = false;
                    let kept = std::mem::take(&mut live.kept);
                    kept.into_iter().for_each(|envelope| self.transmit(node, envelope));
                }
                session::Output::Goodbye(goodbye) => {
                    self.write_pieces(node, usize::MAX);
                    self.write(node, CONTROL_LANE, Frame::Goodbye(goodbye));
                    for lane in 1..=self.live.get(node).map_or(0, Live::bulk_lane) {
                        self.write(node, lane, Frame::Goodbye(goodbye));
                        self.tell(node, session::Input::Flushed { lane });
                    }
                    self.stop_resuming(node);
                }
                session::Output::EndControlLane => {
                    self.write(node, CONTROL_LANE, Frame::End);
                    self.tell(node, session::Input::Flushed { lane: CONTROL_LANE });
                }
                session::Output::Path(output) => self.perform_path(node, output),
                session::Output::Closed(reason) => self.close(node, reason),
            }
        }
        self.follow_search(node);
    }

    fn hear_idle(&mut self, node: &NodeId, said: Idle) {
        if matches!(said, Idle::Ask(_) | Idle::Agree(_)) {
            self.live.get_mut(node).unwrap().is_frozen = true;
        }
        let facts = self.facts(node);
        self.tell(node, session::Input::IdleHeard(said, facts));
    }

    fn facts(&mut self, node: &NodeId) -> Facts {
        let live = self.live.get_mut(node).unwrap();
        let is_used = std::mem::take(&mut live.is_used);
        Facts {
            needed: self.needs || is_used || !live.outgoing.is_empty(),
            sent: live.lanes[1..].iter().map(|lane| lane.out_seq).collect(),
            delivered: live.lanes[1..].iter().map(|lane| lane.delivered).collect(),
        }
    }

    fn close(&mut self, node: &NodeId, reason: DownReason) {
        let span = Duration::from_millis(50);
        let at = self.now + self.random.between(Duration::ZERO, span);
        if let Some(live) = self.live.get_mut(node) {
            live.down_at = Some((at, reason));
            let connections = live.lanes.iter().map(|lane| lane.connection);
            let resets = live.paths.as_ref().is_some_and(Paths::resets);
            let ending = if resets { Ending::Failed } else { Ending::Closed };
            self.out.extend(connections.map(|connection| Output::Close(connection, ending)));
            if live.state.has_peer_died() {
                self.out.push(Output::Died(live.peer.clone()));
            }
        }
        self.close_paths(node);
    }

    fn down(&mut self, node: &NodeId, reason: DownReason) {
        let Some(live) = self.live.remove(node) else {
            return;
        };
        let Live { key, peer, kept, .. } = live;
        self.decide(peers::Input::Ending { node: node.clone(), key });
        let numbers = kept.iter().map(|envelope| (envelope.receiver, envelope.number)).collect();
        self.out.push(Output::Down(peer.clone(), key, reason.clone(), numbers));
        let is_wanted = reason == DownReason::Idle && !kept.is_empty();
        if reason == DownReason::Idle {
            self.kept.insert(node.clone(), (peer, kept));
        }
        self.decide(peers::Input::Ended { node: node.clone(), key });
        if is_wanted {
            self.connect(node);
        }
    }

    fn connect(&mut self, node: &NodeId) {
        let id = self.random.number();
        self.decide(peers::Input::Connect { node: node.clone(), id, lanes: LANES });
    }

    fn beat(&mut self, pulse: Pulse) {
        self.party.pulse = pulse;
        let nodes: Vec<_> = self.live.keys().cloned().collect();
        nodes.iter().for_each(|node| self.tell(node, session::Input::NewPulse(pulse)));
    }

    fn say(&mut self) {
        let nodes: BTreeSet<_> = self.live.keys().chain(self.kept.keys()).cloned().collect();
        for node in nodes {
            let (sender, receiver) = (self.random.below(SENDERS), self.random.below(RECEIVERS));
            let address = [Address::Pid, Address::Name, Address::Answer][self.random.index(3)];
            let is_long = self.random.chance(60);
            let to = match (self.live.get(&node), self.kept.get(&node)) {
                (Some(live), _) => {
                    let is_finished = live.lanes.iter().any(|lane| lane.is_finished);
                    // A session that is closing for any reason but idleness refuses the envelope immediately.
                    if is_finished && !live.is_frozen {
                        continue;
                    }
                    live.peer.clone()
                }
                (None, Some((to, _))) => to.clone(),
                (None, None) => continue,
            };
            let number = self.numbers.entry(node.clone()).or_default();
            *number += 1;
            let (from, number) = (self.party.me.clone(), *number);
            let envelope =
                Envelope { from, to, sender, receiver, address, number, place: 0, is_long };
            self.out.push(Output::Accepted(envelope.clone()));
            match (self.live.get_mut(&node), self.kept.get_mut(&node)) {
                (Some(live), _) if live.is_frozen => live.kept.push(envelope),
                (Some(_), _) => self.transmit(&node, envelope),
                (None, Some((_, kept))) => {
                    kept.push(envelope);
                    self.connect(&node);
                }
                (None, None) => {}
            }
            self.write_pieces(&node, PIECES);
        }
    }

    /// Hands an envelope to the session.
    fn transmit(&mut self, node: &NodeId, mut envelope: Envelope) {
        let live = self.live.get_mut(node).unwrap();
        let (key, is_long) = (envelope.lane_key(), envelope.is_long);
        live.is_used = true;
        let next = live.places.entry((envelope.sender, envelope.receiver)).or_default();
        envelope.place = *next;
        *next += 1;
        let lane = 1 + u8::try_from(key % u64::from(live.bulk_lane() - 1)).unwrap();
        if is_long || live.outgoing.has(key) {
            let frames = live.lanes[usize::from(lane)].out_seq;
            let bytes = vec![0; if is_long { LONG_BYTES } else { 10 }];
            live.outgoing.push(key, Some(After { lane, frames }), bytes);
            live.long.push_back((live.sent_long, envelope));
            live.sent_long += 1;
        } else {
            self.write(node, lane, Frame::Envelope(envelope));
        }
    }

    fn write_pieces(&mut self, node: &NodeId, most: usize) {
        for _ in 0..most {
            let Some(live) = self.live.get_mut(node) else {
                return;
            };
            let Some(piece) = live.outgoing.next_piece() else {
                return;
            };
            let message = piece.head.message;
            let of = live.long.iter().position(|(number, _)| *number == message).unwrap();
            let envelope = live.long[of].1.clone();
            if piece.range.end == piece.message.len() {
                live.long.remove(of);
            }
            let bulk = live.bulk_lane();
            self.write(node, bulk, Frame::Fragment(piece, envelope));
        }
    }

    fn write(&mut self, node: &NodeId, lane: u8, frame: Frame) {
        let Some(live) = self.live.get_mut(node) else {
            return;
        };
        let at = &mut live.lanes[usize::from(lane)];
        if at.is_finished {
            return;
        }
        at.is_finished =
            matches!((lane, &frame), (CONTROL_LANE, Frame::End) | (1.., Frame::Goodbye(_)));
        let (connection, seq) = (at.connection, at.out_seq);
        at.out_seq += 1;
        if let Some(paths) = &mut live.paths {
            paths.retain(lane, seq, frame.clone());
        }
        self.send(connection, Message::Frame(seq, frame));
        if lane == CONTROL_LANE {
            self.tell(node, session::Input::Sent);
        }
    }

    fn send(&mut self, connection: ConnectionId, message: Message) {
        self.out.push(Output::Send(connection, message));
    }

    fn nonce(&mut self) -> [u8; 32] {
        std::array::from_fn(|_| self.random.number().to_le_bytes()[0])
    }
}

/// Returns random heartbeat settings that suit the delays of the simulated network.
pub(crate) fn any_pulse(random: &mut Random) -> Pulse {
    let heartbeat_ms = 500 + u32::try_from(random.below(1000)).unwrap();
    let beats = 2 + u32::try_from(random.below(4)).unwrap();
    Pulse { heartbeat_ms, silent_ms: beats * heartbeat_ms }
}

fn cookie() -> Cookie {
    Cookie::new(*b"simulated")
}
