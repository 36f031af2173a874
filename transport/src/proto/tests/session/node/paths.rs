//! The driver of sessions that can be resumed: it retains frames, dials when the session asks, and moves the lanes.
//!
//! A frame stands for a byte, and one request and its answer stand for the handshake of a further connection.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use starlings_runtime::{NodeId, NodeInstance};

use super::{Arrival, ConnectionId, Frame, Message, Node, Output};
use crate::proto::peers::Side;
use crate::proto::session::{self, Ending, Goal, LaneProgress, PathEvent, PathOutput, Search};
use crate::wire::{CONTROL_LANE, SocketEnds};

/// How long a dial may take.
const DIAL_MAX: Duration = Duration::from_secs(2);

/// The first message on a further connection of a live session.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    from: NodeInstance,
    to: NodeInstance,
    session: u64,
    lane: u8,
    /// `None` if the sender only wants to know whether the session lives.
    path: Option<NewPath>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct NewPath {
    number: u32,
    /// A detour takes the same way as any path here, but has no sockets, and makes its dialler look for a direct path.
    is_detour: bool,
}

/// The heartbeat of a session that can be resumed.
#[derive(Debug, Clone)]
pub(crate) struct Report {
    sent: Vec<u32>,
    received: Vec<u32>,
    failing_path: Option<u32>,
}

/// The connections of one session.
#[derive(Debug)]
pub(super) struct Paths {
    number: u32,
    streams: Vec<Stream>,
    /// Whether the session is closing, so that no other path will come.
    is_last: bool,
    search: Option<Search>,
    dial_at: Option<Duration>,
    dial: Option<Dial>,
    /// The latest path that has been dialled or requested, and its connections that both ends have accepted.
    next_number: u32,
    next: BTreeMap<u8, ConnectionId>,
}

#[derive(Debug, Default)]
struct Stream {
    /// The frames that the peer has not acknowledged, with their numbers.
    retained: VecDeque<(u32, Frame)>,
    received: u32,
    has_ended: bool,
    /// Whether the lane's last frame has arrived, after which nothing reads its connection.
    has_goodbye: bool,
}

#[derive(Debug)]
struct Dial {
    /// The connections without an answer, and their lanes.
    unanswered: BTreeMap<ConnectionId, u8>,
    path: Option<NewPath>,
    began: Duration,
}

impl Paths {
    pub(super) fn new(lanes: u8) -> Self {
        Self {
            number: 0,
            streams: (0..lanes).map(|_| Stream::default()).collect(),
            is_last: false,
            search: None,
            dial_at: None,
            dial: None,
            next_number: 0,
            next: BTreeMap::new(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.dial.as_ref().map(|dial| dial.began + DIAL_MAX).or(self.dial_at)
    }

    pub(super) fn retain(&mut self, lane: u8, seq: u32, frame: Frame) {
        self.streams[usize::from(lane)].retained.push_back((seq, frame));
    }

    /// Whether the connections must be reset when the session ends.
    pub(super) fn resets(&self) -> bool {
        !self.is_last
    }
}

impl Node {
    fn paths(&mut self, node: &NodeId) -> Option<&mut Paths> {
        self.live.get_mut(node)?.paths.as_mut()
    }

    fn tell_path(&mut self, node: &NodeId, event: PathEvent) {
        self.tell(node, session::Input::Path(event));
    }

    /// Skips frames that are sent again, and reports the end of a connection as a break. Passes everything else on.
    pub(super) fn on_stream(&mut self, node: &NodeId, lane: u8, arrival: Arrival) {
        let Some(paths) = self.paths(node) else {
            return self.on_frame(node, lane, arrival.ok());
        };
        let stream = &mut paths.streams[usize::from(lane)];
        match &arrival {
            Ok(Message::Frame(seq, _)) if *seq < stream.received => return,
            Ok(Message::Frame(seq, frame)) => {
                stream.received = seq + 1;
                stream.has_goodbye |= matches!(frame, Frame::Goodbye(_));
            }
            Err(ending) if !paths.is_last && !stream.has_goodbye => {
                stream.has_ended = true;
                let broke = PathEvent::Broke { path: paths.number, ending: *ending };
                return self.tell_path(node, broke);
            }
            Ok(_) | Err(_) => {}
        }
        self.on_frame(node, lane, arrival.ok());
    }

    pub(super) fn on_report(&mut self, node: &NodeId, report: Report) {
        let live = self.live.get_mut(node).unwrap();
        let streams = &mut live.paths.as_mut().unwrap().streams;
        let mut lanes = Vec::new();
        for (index, stream) in streams.iter_mut().enumerate() {
            stream.retained.retain(|(seq, _)| *seq >= report.received[index]);
            lanes.push(LaneProgress {
                received: stream.received.into(),
                is_stuck: stream.received < report.sent[index],
                sent: live.lanes[index].out_seq.into(),
                is_full: false,
                acknowledged: report.received[index].into(),
            });
        }
        self.tell_path(node, PathEvent::Reported { lanes, failing_path: report.failing_path });
    }

    pub(super) fn perform_path(&mut self, node: &NodeId, output: PathOutput) {
        let live = self.live.get_mut(node).unwrap();
        let paths = live.paths.as_mut().unwrap();
        match output {
            PathOutput::Heartbeat { failing_path } => {
                let sent = live.lanes.iter().map(|lane| lane.out_seq).collect();
                let received = paths.streams.iter().map(|stream| stream.received).collect();
                let report = Report { sent, received, failing_path };
                self.write(node, CONTROL_LANE, Frame::Report(report));
            }
            PathOutput::Detach => {
                paths.streams[0].has_ended = true;
                self.out.push(Output::Close(live.lanes[0].connection, Ending::Failed));
            }
            PathOutput::Switch(number) => {
                paths.number = number;
                let connections = std::mem::take(&mut paths.next).into_values();
                let lanes = live.lanes.iter_mut().zip(&mut paths.streams);
                for ((lane, stream), connection) in lanes.zip(connections) {
                    let before = std::mem::replace(&mut lane.connection, connection);
                    self.out.push(Output::Close(before, Ending::Failed));
                    stream.has_ended = false;
                    for (seq, frame) in stream.retained.iter().cloned() {
                        self.out.push(Output::Send(connection, Message::Frame(seq, frame)));
                    }
                }
                self.out.push(Output::Resumed);
            }
            PathOutput::Stalled { .. } => self.out.push(Output::Stalled),
            PathOutput::Unread { .. } => unreachable!("these nodes always read"),
        }
    }

    /// From now on, the end of a connection is the end of its lane.
    pub(super) fn stop_resuming(&mut self, node: &NodeId) {
        let Some(paths) = self.paths(node) else { return };
        paths.is_last = true;
        let ended = (0..).zip(&paths.streams).filter(|(_, stream)| stream.has_ended);
        let ended: Vec<u8> = ended.map(|(lane, _)| lane).collect();
        for lane in ended {
            self.on_frame(node, lane, None);
        }
    }

    pub(super) fn announce_sockets(&mut self, node: &NodeId) {
        let live = &self.live[node];
        let Some(paths) = &live.paths else { return };
        let (local, remote) = if live.key.side == Side::Dialled { (1, 2) } else { (2, 1) };
        // The peer sees the proxy's port instead.
        let local = if self.is_behind_proxy { 3 } else { local };
        let ends = |connection: ConnectionId| {
            let host = Ipv6Addr::from(u128::from(connection));
            SocketEnds {
                local: SocketAddr::from((host, local)),
                remote: SocketAddr::from((host, remote)),
            }
        };
        let sockets: Vec<_> = live.lanes.iter().map(|lane| ends(lane.connection)).collect();
        let own = PathEvent::OwnSockets { path: paths.number, sockets: sockets.clone() };
        self.tell_path(node, own);
        self.write(node, CONTROL_LANE, Frame::Sockets(sockets));
    }

    /// Plans the next dial if the session's search has changed. A dial that is under way continues, and may report late.
    pub(super) fn follow_search(&mut self, node: &NodeId) {
        let Some(live) = self.live.get_mut(node) else { return };
        let Some(paths) = &mut live.paths else { return };
        let search = live.state.search();
        if std::mem::replace(&mut paths.search, search) != search {
            paths.dial_at = search.map(|search| match search.goal {
                Goal::Resume | Goal::ConfirmDeath => self.now,
                Goal::Return => self.now + Duration::from_secs(1),
            });
        }
    }

    pub(super) fn on_paths_elapsed(&mut self, node: &NodeId) {
        let now = self.now;
        let Some(paths) = self.paths(node) else { return };
        if paths.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        if paths.dial.is_some() { self.end_dial(node) } else { self.dial_path(node) }
    }

    fn dial_path(&mut self, node: &NodeId) {
        let live = self.live.get_mut(node).unwrap();
        let paths = live.paths.as_mut().unwrap();
        let (mut path, mut lanes) = (None, 0..=CONTROL_LANE);
        if live.key.side == Side::Dialled {
            paths.next_number += 1;
            let is_detour = self.random.chance(200);
            path = Some(NewPath { number: paths.next_number, is_detour });
            lanes = 0..=u8::try_from(live.lanes.len() - 1).unwrap();
        }

        let mut unanswered = BTreeMap::new();
        for lane in lanes {
            let connection = self.next_connection;
            self.next_connection += 1;
            unanswered.insert(connection, lane);
            let (from, to) = (self.party.me.clone(), live.peer.clone());
            let request = Request { from, to, session: live.key.id, lane, path };
            self.out.push(Output::Open(connection, node.clone()));
            self.out.push(Output::Send(connection, Message::Request(request)));
        }
        paths.dial = Some(Dial { unanswered, path, began: self.now });
    }

    /// Closes the connections of a dial that the session does not use, and plans the next dial.
    fn end_dial(&mut self, node: &NodeId) {
        let pause = self.random.between(Duration::from_millis(5), Duration::from_millis(250));
        let dial_at = self.now + pause;
        let Some(paths) = self.paths(node) else { return };
        let Some(dial) = paths.dial.take() else { return };
        paths.dial_at = paths.search.and(Some(dial_at));
        for connection in dial.unanswered.into_keys() {
            self.out.push(Output::Close(connection, Ending::Closed));
        }
        if dial.path.is_some() {
            self.drop_next_path(node);
        }
    }

    fn drop_next_path(&mut self, node: &NodeId) {
        let Some(paths) = self.paths(node) else { return };
        for connection in std::mem::take(&mut paths.next).into_values() {
            self.unread.remove(&connection);
            self.out.push(Output::Close(connection, Ending::Closed));
        }
    }

    /// Closes the connections that a session which has ended was opening.
    pub(super) fn close_paths(&mut self, node: &NodeId) {
        self.end_dial(node);
        self.drop_next_path(node);
    }

    /// The peer with whose session this node is dialling the connection.
    pub(super) fn dialled_for(&self, connection: ConnectionId) -> Option<NodeId> {
        self.live.iter().find_map(|(node, live)| {
            let dial = live.paths.as_ref()?.dial.as_ref()?;
            dial.unanswered.contains_key(&connection).then(|| node.clone())
        })
    }

    pub(super) fn on_answer(&mut self, node: &NodeId, connection: ConnectionId, answer: Arrival) {
        let dial = self.paths(node).unwrap().dial.as_mut().unwrap();
        let (lane, path, dialled_at) = (dial.unanswered[&connection], dial.path, dial.began);
        let event = match answer {
            Ok(Message::Answer { has_session: true }) => PathEvent::Answered,
            Ok(Message::Answer { has_session: false }) => PathEvent::Gone,
            Err(_) if lane == CONTROL_LANE => PathEvent::Refused { dialled_at },
            // Only the first connection of a dial can be refused. A frame arrives first if the answer was lost.
            Ok(_) | Err(_) => return self.end_dial(node),
        };
        let Some(path) = path.filter(|_| event == PathEvent::Answered) else {
            self.end_dial(node);
            return self.tell_path(node, event);
        };

        dial.unanswered.remove(&connection);
        if dial.unanswered.is_empty() {
            self.paths(node).unwrap().dial = None;
        }
        self.tell_path(node, event);
        self.add_connection(node, path, lane, connection);
    }

    pub(super) fn on_request(&mut self, connection: ConnectionId, request: &Request) {
        let node = &request.from.node;
        let has_session = request.to == self.party.me
            && self.live.get(node).is_some_and(|live| {
                live.peer == request.from
                    && live.key.id == request.session
                    && live.down_at.is_none()
            });
        self.send(connection, Message::Answer { has_session });
        if !has_session {
            return self.out.push(Output::Close(connection, Ending::Closed));
        }

        self.tell_path(node, PathEvent::Answered);
        let paths = self.paths(node).unwrap();
        match request.path {
            Some(path) if path.number >= paths.next_number => {
                if std::mem::replace(&mut paths.next_number, path.number) < path.number {
                    self.drop_next_path(node);
                }
                self.add_connection(node, path, request.lane, connection);
            }
            Some(_) | None => self.out.push(Output::Close(connection, Ending::Closed)),
        }
    }

    fn add_connection(&mut self, node: &NodeId, path: NewPath, lane: u8, connection: ConnectionId) {
        self.unread.insert(connection, Vec::new());
        let paths = self.paths(node).unwrap();
        paths.next.insert(lane, connection);
        if paths.next.len() < paths.streams.len() {
            return;
        }

        let connections: Vec<_> = paths.next.values().copied().collect();
        self.tell_path(node, PathEvent::Completed { path: path.number, is_detour: path.is_detour });
        if self.paths(node).unwrap().number != path.number {
            // The session is closing.
            return self.drop_next_path(node);
        }
        if !path.is_detour {
            self.announce_sockets(node);
        }
        self.read_unread(connections);
    }
}
