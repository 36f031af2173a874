//! Queues the envelopes (encoded messages) that a [`Peer`] cannot send at once.
//!
//! The peer's *route* holds the queue and the current session under one lock. An envelope is queued if no session is open,
//! or if its sender already has envelopes in the queue. A *request* is an envelope that expects an answer, such as a call.
//! Requests, replies, stream items and exits are also queued if their *lane*, one of the session's ordered streams, is busy.
//! A *sender* is identified by a [`LaneKey`], and a lane by its number. Many senders share one lane.

use std::sync::Arc;

use crate::codec::MethodKey;
use crate::diagnostics::problems::Problem;
use crate::error::{CallError, CastError};
use crate::node::Node;
use crate::panics::wake;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::carrier::{LaneKey, OutletError};
use crate::remote::decoding::Source;
use crate::remote::peer::{Accepted, Peer};
use crate::remote::route::{Deferred, KEPT_ENVELOPE_BYTES_MAX, Route, State};
use crate::remote::send_options::{Class, SendOptions, Timeout};
use crate::remote::send_queue::Entry;
use crate::remote::wire::CallRef;

impl Peer {
    /// Queues an envelope, unless the session can accept it by now. Starts to connect if the peer is disconnected and
    /// `options.dials` is set.
    pub(super) fn send_later(
        self: &Arc<Self>,
        options: SendOptions,
        envelope: Vec<u8>,
    ) -> Result<Accepted, CastError> {
        let peer_name = &self.instance().node;
        let no_connection = || CastError::NoConnection(peer_name.clone());
        let node = self.owner().ok_or_else(no_connection)?;
        if node.is_superseded(self.instance()) {
            return Err(CastError::NoProc);
        }
        if envelope.len() > KEPT_ENVELOPE_BYTES_MAX {
            let bytes_max = KEPT_ENVELOPE_BYTES_MAX;
            return Err(CastError::TooLarge { bytes: envelope.len(), bytes_max });
        }

        // The queue's limits count only the length of an envelope, so its spare capacity is released.
        let envelope = envelope.into_boxed_slice().into();
        let entry = Entry::new(options, envelope);
        self.change_route(|route| {
            match route.state {
                State::Down if options.dials => {
                    route.state = State::Connecting(node.dial(self).ok_or_else(no_connection)?);
                }
                State::Down => return Err(no_connection()),
                State::Connecting(_) if !options.outlives_session => return Err(no_connection()),
                // The queue has no room for this signal or answer, and refusing it would close the session. The sender's
                // queued requests can fail safely, so they are refused instead.
                State::Up(_)
                    if options.class == Class::Forced && !route.queue.has_room_for(&entry) =>
                {
                    route.refuse_requests(&|sender| sender == options.sender);
                }
                State::Connecting(_) | State::Up(_) | State::Holding(_) => {}
            }

            self.send_or_queue(route, entry)
        })
    }

    /// Offers an envelope to the session once more, under the route's lock, and queues it if it still has to wait.
    fn send_or_queue(&self, route: &mut Route, entry: Entry) -> Result<Accepted, CastError> {
        let options = entry.options;
        let mut busy_lane = None;
        if let Some(session) = route.direct(options.sender) {
            let sent = Accepted { epoch: session.epoch, is_queued: false };
            match session.send_entry(&entry, options.class) {
                Ok(()) => return Ok(sent),
                // The link or monitor breaks when this node handles the loss of the session.
                Err(OutletError::Closed) if options.makes_bond() => return Ok(sent),
                Err(OutletError::Busy { lane }) => busy_lane = Some(lane),
                // The session is about to close as idle. Envelopes wait until it resumes, or for the next session.
                Err(OutletError::Idle) => route.state = State::Holding(Arc::clone(session)),
                Err(error) => return Err(CastError::from_outlet(error, &self.instance().node)),
            }
        }

        if !route.keep(entry) {
            return Err(CastError::Overloaded);
        }
        if let Some(lane) = busy_lane {
            route.queue.wait_for_lane(lane, options.sender);
        }
        Ok(Accepted { epoch: self.epoch(), is_queued: true })
    }

    /// Reopens the route when an idle session that was about to close stays open. The queued envelopes are sent first.
    pub(crate) fn resumed(self: &Arc<Self>) {
        self.change_route(|route| {
            if let State::Holding(session) = &route.state {
                route.open_with(Arc::clone(session));
            }
        });
    }

    /// Takes back a queued request whose caller has gone. Returns `false` if the request was sent, or still will be.
    pub(crate) fn withdraw(self: &Arc<Self>, call: CallRef) -> bool {
        self.change_route(|route| route.abandon(call))
    }

    /// Like [`Peer::withdraw`], for a queued request that has timed out.
    pub(crate) fn expire(self: &Arc<Self>, call: CallRef, timeout: Timeout) -> bool {
        self.change_route(|route| {
            route.queue.note_missed(call, timeout);
            route.withdraw(call)
        })
    }

    /// Takes back the reply to a call, if it is queued. Called for each `Cancel`, which is also the peer's answer to a reply that
    /// has come too late.
    pub(crate) fn decline_reply(self: &Arc<Self>, call: CallRef) {
        if self.route.has_any_queued() {
            self.change_route(|route| route.decline_reply(call));
        }
    }

    /// Fails the requests that still wait, so that the casts and signals behind them leave before the session closes.
    pub(crate) fn refuse_waiting_requests(self: &Arc<Self>) {
        self.change_route(|route| route.refuse_requests(&|_| true));
    }

    /// Whether a request is in the queue.
    pub(crate) fn is_queued(&self, call: CallRef) -> bool {
        self.route.read(|route| route.queue.find(call).is_some())
    }

    /// Whether casts of the program wait for a session to be established.
    pub(crate) fn has_casts_without_session(&self) -> bool {
        self.route.read(|route| {
            route.session().is_none() && route.queue.options().any(|options| options.is_cast)
        })
    }

    /// The number of queued envelopes.
    pub(crate) fn queued(&self) -> usize {
        self.route.read(|route| route.queue.len())
    }

    /// Returns the lane keys that are needed to flush the casts that were accepted so far.
    ///
    /// If the caller sends one envelope with each key, every such cast arrives before the last of those envelopes.
    pub(crate) fn keys_of_casts(&self) -> Vec<LaneKey> {
        // The queue is read first, because casts move from there to the session.
        let mut keys: Vec<_> = self.route.read(|route| {
            let casts = route.queue.options().filter(|options| options.class == Class::Cast);
            casts.map(|options| options.sender).collect()
        });
        keys.dedup();

        if let Some(session) = self.session() {
            keys.extend(session.outlet.lane_keys());
            keys.extend(session.outlet.diverted_keys());
        }
        keys
    }

    /// Waits until a refused cast is worth retrying. It waits for room at the receiver, then in the queue, then in the
    /// lane.
    pub(crate) async fn ready_on(&self, sender: LaneKey, to: ReceiverKey, method: MethodKey) {
        self.pauses.ready(to, method).await;
        self.route.ready(sender).await;

        let outlet = self.route.open().as_ref().map(|session| Arc::clone(&session.outlet));
        if let Some(outlet) = outlet {
            outlet.ready(sender).await;
        }
    }

    /// Changes the route under its lock. Work that wakes other tasks is deferred until the lock is released.
    pub(super) fn change_route<T>(self: &Arc<Self>, change: impl FnOnce(&mut Route) -> T) -> T {
        let mut deferred = Vec::new();
        let outcome = self.route.change(|route| {
            let outcome = change(route);
            deferred = std::mem::take(&mut route.deferred);
            outcome
        });
        self.perform_deferred(deferred);
        outcome
    }

    fn perform_deferred(self: &Arc<Self>, deferred: Vec<Deferred>) {
        let Some(node) = self.owner() else { return };
        for work in deferred {
            match work {
                Deferred::Refuse(call) => self.fail_unsent(&node, call, CallError::Overloaded),
                Deferred::DropReply(call) => {
                    self.reply_streams.close(call);
                    let problem = Problem::loss("ReplyTooLate", self.instance().node.as_str(), &"")
                        .described("the replies were dropped, because the connection was too busy to deliver them in time");
                    node.report_problem(problem);
                }
                Deferred::Close(stream) => self.reply_streams.close(stream),
            }
        }
    }

    /// Fails a request that never left the queue, if its caller still waits.
    fn fail_unsent(self: &Arc<Self>, node: &Node, call: CallRef, error: CallError) {
        let Some(slot) = self.take_slot(call) else { return };
        if let Some(caller) = slot.fill(Source { node, from: self }, Err(error)) {
            wake(caller);
        }
    }

    /// Sends the requests that wait for a lane, which has room again.
    pub(crate) fn fill_lane(self: &Arc<Self>, lane: u8) {
        self.change_route(|route| route.fill(lane));
    }
}
