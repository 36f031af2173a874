//! The task that reads one lane and hands the envelopes directly to the runtime.

use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use starlings_runtime::NodeId;
use tokio::io::AsyncRead;

use super::{Delivery, LaneKind, Session};
use crate::frame::{Envelopes, Frame, Frames, HEADER_BYTES};
use crate::proto::bulk::{Incoming, READ_AHEAD_BYTES, Whole};
use crate::proto::session::{Input, Sequence};
use crate::receiver::{Receiver, SessionReceiver};
use crate::threads::Aside;
use crate::wire::{self, Fragment, FrameKind, NewPulse};

/// Bytes that a reader handles before it yields to the other tasks of its thread.
const BURST_BYTES: usize = 1 << 20;

/// Bytes of long messages that a reader reads before it yields to other threads: see `remote/wire/copy.rs` of
/// the runtime.
const TURN_BYTES: usize = 256 << 10;

/// Messages of at least this many bytes are decoded on a thread for blocking work. Decoding one takes a
/// millisecond or so, for which the other tasks of the reader's thread would wait, and its sockets.
const ASIDE_BYTES: usize = 4 << 20;

/// What follows the buffered frames.
enum Next {
    /// More frames, once they are read.
    Frames,
    /// More frames, after other tasks had their turn.
    Pause,
    /// A complete message of the bulk lane, which may have to wait for others; then more frames.
    Whole(Whole),
    /// The rest of a part of a long message, which is read directly into the message.
    Part { message: u32 },
    /// Nothing: the lane has ended.
    End,
}

/// The input of one lane.
#[derive(Default)]
struct Inflow {
    frames: Frames,
    sequence: Sequence,
    incoming: Incoming,
    unpacked: Vec<u8>,
    /// Bytes handled since the last yield to other tasks.
    burst: usize,
    /// Bytes of long messages read since the last yield to other threads.
    turn: usize,
}

/// Reads one lane.
pub(super) struct Reader<R: Receiver> {
    session: Arc<Session>,
    /// Upgraded only while something is delivered. The program may block this reader's thread for as long as
    /// it likes, and the session must be able to end meanwhile; else the peer could not connect again.
    delivery: Weak<Delivery<R>>,
    peer: NodeId,
    lane: u8,
    aside: Aside,
}

impl<R: Receiver> Reader<R> {
    pub(super) fn new(delivery: &Arc<Delivery<R>>, lane: u8) -> Self {
        let (session, peer) = (delivery.session.clone(), delivery.peer.node.clone());
        let aside = delivery.hub.settings.threads.aside();
        Self { session, delivery: Arc::downgrade(delivery), peer, lane, aside }
    }

    /// Reads until the lane or the session has ended.
    pub(super) async fn drive(self, mut from: impl AsyncRead + Unpin) {
        let lane = self.lane;
        let mut inflow = Inflow::default();
        loop {
            match inflow.frames.fill(&mut from).await {
                Ok(0) => return self.session.handle(Input::LaneEnded { lane }),
                Ok(bytes) => self.note_received(bytes),
                Err(error) => return self.on_failed(&error),
            }
            if self.session.lane_kind(lane) == LaneKind::Control {
                self.session.handle(Input::Heard);
            }
            match self.deliver_all(&mut inflow, &mut from).await {
                Ok(ControlFlow::Break(())) => return,
                Ok(ControlFlow::Continue(())) => {}
                Err(why) => {
                    tracing::warn!(peer = %self.peer, lane, why, "closing the session: the peer violated the protocol");
                    return self.session.handle(Input::Violated(why));
                }
            }
        }
    }

    fn note_received(&self, bytes: usize) {
        let lane = self.session.lanes.get(usize::from(self.lane));
        lane.inspect(|lane| lane.meter.note_received(bytes));
    }

    fn on_failed(&self, error: &io::Error) {
        let lane = self.lane;
        tracing::debug!(peer = %self.peer, lane, %error, "reading failed");
        self.session.handle(Input::LaneEnded { lane });
    }

    /// Handles all buffered frames. Returns `Break` if the lane has ended.
    async fn deliver_all(
        &self,
        inflow: &mut Inflow,
        from: &mut (impl AsyncRead + Unpin),
    ) -> Result<ControlFlow<()>, String> {
        loop {
            if self.session.lane_kind(self.lane) == LaneKind::User {
                self.session.allowed_to_deliver().await;
            }
            let next = match self.delivery.upgrade() {
                Some(delivery) => deliver_some(&delivery, self.lane, inflow)?,
                None => Next::End,
            };
            match next {
                Next::Whole(whole) => self.deliver_whole(whole).await?,
                Next::Part { message } => {
                    match inflow.read_part(from, message).await {
                        Ok(bytes) => self.note_received(bytes),
                        Err(error) => {
                            self.on_failed(&error);
                            return Ok(ControlFlow::Break(()));
                        }
                    }
                    self.session.note_delivered(self.lane);
                    if let Some(whole) = inflow.incoming.finish(message) {
                        self.deliver_whole(whole).await?;
                    }
                }
                Next::Pause => {}
                Next::Frames => return Ok(ControlFlow::Continue(())),
                Next::End => return Ok(ControlFlow::Break(())),
            }
            if inflow.burst >= BURST_BYTES {
                inflow.burst = 0;
                tokio::task::yield_now().await;
            } else if inflow.turn >= TURN_BYTES {
                inflow.turn = 0;
                std::thread::yield_now();
            }
        }
    }

    /// Delivers a complete message of the bulk lane, after the earlier frames of its user lane.
    async fn deliver_whole(&self, whole: Whole) -> Result<(), String> {
        let bytes = whole.bytes.len();
        if let Some(after) = whole.after {
            if self.session.lane_kind(after.lane) != LaneKind::User {
                return Err(format!(
                    "received a large message that must wait for earlier messages on connection {} of the session, but that connection carries no actor messages",
                    after.lane
                ));
            }
            self.session.delivered(after.lane, after.frames).await;
        }
        self.session.allowed_to_deliver().await;
        let message = whole.message;
        let delivery = Weak::clone(&self.delivery);
        let deliver = move || delivery.upgrade().map_or(Ok(()), |there| there.deliver(whole.bytes));
        if bytes < ASIDE_BYTES {
            deliver()?;
        } else {
            self.aside.run(deliver).await.map_err(|error| error.to_string())??;
        }
        self.session.confirmations.add(message, bytes);
        Ok(())
    }
}

/// Handles buffered frames, up to a message that may have to wait.
fn deliver_some<R: Receiver>(
    delivery: &Delivery<R>,
    lane: u8,
    inflow: &mut Inflow,
) -> Result<Next, String> {
    let session = &*delivery.session;
    let lane_kind = session.lane_kind(lane);
    let receiver = delivery
        .receiver
        .get()
        .ok_or("internal error: a connection was read before its session had started")?;
    let mut receive = (lane_kind == LaneKind::User).then(|| receiver.batch());
    while let Some(frame) = inflow.frames.next().map_err(|error| error.to_string())? {
        check(session, &mut inflow.sequence, &frame)?;
        let body = if frame.is_packed {
            session.unpack(frame.body, &mut inflow.unpacked).map_err(|error| error.to_string())?;
            &inflow.unpacked[..]
        } else {
            frame.body
        };
        inflow.burst += HEADER_BYTES + body.len();
        match (frame.kind, &mut receive) {
            (FrameKind::Envelopes, Some(receive)) => {
                let mut envelopes = Envelopes::new(body);
                receive(&mut envelopes).map_err(|violation| violation.to_string())?;
                if envelopes.is_broken() {
                    return Err(
                        "received a message that extends past the end of its frame".to_owned()
                    );
                }
            }
            (FrameKind::Fragment, None) if lane_kind == LaneKind::Bulk => {
                let (head, part) = postcard::take_from_bytes::<Fragment>(body)
                    .map_err(|error| error.to_string())?;
                let whole = inflow.incoming.take(head, part).map_err(|error| error.to_string())?;
                if let Some(whole) = whole {
                    session.note_delivered(lane);
                    return Ok(Next::Whole(whole));
                }
            }
            (FrameKind::Delivered | FrameKind::Pulse | FrameKind::Idle, None)
                if lane_kind == LaneKind::Control =>
            {
                hear(session, frame.kind, body)?;
                if frame.kind == FrameKind::Idle {
                    // Handling one has looked at everything that uses the session, and a peer may send
                    // thousands.
                    inflow.burst += BURST_BYTES;
                }
            }
            (FrameKind::Heartbeat, _) if body.is_empty() => {}
            (FrameKind::Heartbeat, _) => {
                return Err("received a heartbeat frame that is not empty".to_owned());
            }
            (FrameKind::Goodbye, _) => return on_goodbye(session, lane, body),
            (
                FrameKind::Envelopes
                | FrameKind::Fragment
                | FrameKind::Delivered
                | FrameKind::Pulse
                | FrameKind::Idle,
                _,
            ) => {
                return Err(format!(
                    "frame type {:?} is not allowed on connection {lane} of the session",
                    frame.kind
                ));
            }
        }
        session.note_delivered(lane);
        if inflow.burst >= BURST_BYTES {
            return Ok(Next::Pause);
        }
    }
    if lane_kind == LaneKind::Bulk { begin_part(session, inflow) } else { Ok(Next::Frames) }
}

/// Checks the sequence number of a frame, and that the session's version has its kind.
fn check(session: &Session, sequence: &mut Sequence, frame: &Frame<'_>) -> Result<(), String> {
    sequence.take(frame.seq).map_err(|gap| gap.to_string())?;
    if frame.kind.since() > session.version {
        return Err(format!(
            "frame type {:?} is not allowed in protocol version {}",
            frame.kind, session.version
        ));
    }
    Ok(())
}

/// If the frame that is being received is a part of a long message and its head has arrived, takes the
/// received bytes. The rest is read directly into the message, which saves a copy or two of each byte.
fn begin_part(session: &Session, inflow: &mut Inflow) -> Result<Next, String> {
    let begun = inflow.frames.begun().map_err(|error| error.to_string())?;
    let Some((frame, missing)) = begun else {
        return Ok(Next::Frames);
    };
    if frame.kind != FrameKind::Fragment || frame.is_packed {
        return Ok(Next::Frames);
    }
    // A head that does not decode may be incomplete.
    let Ok((head, part)) = postcard::take_from_bytes::<Fragment>(frame.body) else {
        return Ok(Next::Frames);
    };
    check(session, &mut inflow.sequence, &frame)?;
    let part_bytes = part.len() + missing;
    inflow.incoming.begin_part(head, part_bytes).map_err(|error| error.to_string())?;
    let whole = inflow.incoming.take_bytes(head.message, part);
    debug_assert!(whole.is_none(), "a part of it is missing");
    inflow.burst += part_bytes;
    inflow.turn += part_bytes;
    Ok(Next::Part { message: head.message })
}

impl Inflow {
    /// Reads the rest of the begun part. Gives the bytes that were read.
    async fn read_part(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        message: u32,
    ) -> io::Result<usize> {
        let mut read = 0;
        while let Some((bytes, missing)) = self.incoming.room(message).filter(|room| room.1 > 0) {
            match self.frames.fill_into(from, bytes, missing, READ_AHEAD_BYTES).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                more => read += more,
            }
        }
        Ok(read)
    }
}

impl<R: Receiver> Delivery<R> {
    /// Hands a complete message to the runtime, which decodes it.
    fn deliver(&self, envelope: Vec<u8>) -> Result<(), String> {
        let receiver = self
            .receiver
            .get()
            .ok_or("internal error: a connection was read before its session had started")?;
        receiver.one(envelope).map_err(|violation| violation.to_string())
    }
}

/// Handles what the peer says about the session on the control lane.
fn hear(session: &Session, kind: FrameKind, body: &[u8]) -> Result<(), String> {
    match kind {
        FrameKind::Delivered => {
            let message = wire::decode(body)
                .ok_or("cannot decode the message number in the peer's acknowledgement")?;
            if !session.bulk.on_delivered(message) {
                return Err(format!(
                    "the peer acknowledged message {message}, which this node never sent"
                ));
            }
        }
        FrameKind::Pulse => {
            let new: NewPulse =
                wire::decode(body).ok_or("cannot decode the peer's heartbeat settings")?;
            if !new.pulse.is_possible() {
                return Err("the peer sent invalid heartbeat settings".to_owned());
            }
            session.handle(Input::PulseHeard(new));
        }
        FrameKind::Idle => {
            let said = wire::decode(body)
                .ok_or("cannot decode the peer's request to close the idle session")?;
            session.hear_idle(said);
        }
        FrameKind::Envelopes | FrameKind::Heartbeat | FrameKind::Goodbye | FrameKind::Fragment => {}
    }
    Ok(())
}

fn on_goodbye(session: &Session, lane: u8, body: &[u8]) -> Result<Next, String> {
    let goodbye = wire::decode(body).ok_or("cannot decode the peer's close message")?;
    session.handle(Input::GoodbyeHeard { lane, goodbye });
    Ok(Next::End)
}
