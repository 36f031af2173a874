//! One run of a function, as an actor.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::oneshot;

use crate::actor::context::Cx;
use crate::actor::info::Info;
use crate::actor::{Actor, Method, Remote, Result, Wire};
use crate::error::CastError;
use crate::function::RemoteFunction;
use crate::function::error::RunError;
use crate::life::cell::AnyCell as _;
use crate::life::spawn_reply::SpawnReply;
use crate::message::reply::ReplyTo;
use crate::message::trace::Chain;
use crate::node::Node;
use crate::panics::hand_over;
use crate::pid::Place;
use crate::reason::ExitReason;
use crate::remote::carrier::LaneKey;
use crate::remote::envelope::Envelope;
use crate::remote::fingerprint::Checks;
use crate::remote::limits::{Permit, RUN};
use crate::remote::peer::Peer;
use crate::remote::round_trip::RoundTrip;
use crate::remote::wire::{self, CallRef, Header};

/// The actor that runs a function once and then exits. [`On::spawn_fn`](crate::On::spawn_fn) returns its pid.
///
/// It accepts no messages. It exits with `Normal` when the function returns, and with `Panic` when the function panics.
/// A stop or an exit signal takes effect at the function's next await point, as a kill does. Modelled on OTP's
/// `spawn/4`.
pub struct Running<F: RemoteFunction> {
    start: Option<FunctionArgs<F>>,
}

/// The arguments of a remote function call. They are encoded exactly like the function's own arguments.
pub struct FunctionArgs<F: RemoteFunction> {
    args: F::Args,
    /// Where the output goes; `None` if the function was spawned.
    back: Option<Arc<RunBack<F::Output>>>,
}

/// The event with which the function begins. It comes after the birth of the actor, so that the spawner has
/// the pid before the function does anything.
#[derive(Debug)]
struct Begin;

impl<F: RemoteFunction> Actor for Running<F> {
    type Args = FunctionArgs<F>;
    type Message = Infallible;

    const CAPACITY: usize = 1;
    const STOP_KILLS: bool = true;

    async fn init(start: FunctionArgs<F>, cx: &mut Cx<Self>) -> Result<Self> {
        if let Place::Local(cell) = cx.pid().place() {
            if let Some(back) = start.back.clone() {
                let tell = move |reason: &ExitReason| back.answer(Err(RunError::from_end(reason)));
                cell.core().on_end(Box::new(tell), Box::new(|| false));
            }
            cell.push_info(Info::new(Begin));
        }
        Ok(Self { start: Some(start) })
    }

    async fn handle(&mut self, message: Infallible, _: &mut Cx<Self>) -> Result<()> {
        match message {}
    }

    async fn info(&mut self, info: Info, cx: &mut Cx<Self>) -> Result<()> {
        // An actor that finds this one by its name can send it events before `Begin`.
        let start = if info.is::<Begin>() { self.start.take() } else { None };
        let Some(FunctionArgs { args, back }) = start else {
            return Ok(());
        };
        let output = F::run(args, cx.node()).await;
        if let Some(back) = back {
            back.answer(Ok(output));
        }
        Err(ExitReason::Normal)
    }

    fn wire() -> Option<Wire<Self>> {
        Some(Wire::of())
    }
}

impl<F: RemoteFunction> Remote for Running<F> {
    const NAME: &'static str = F::NAME;

    fn methods() -> &'static [Method] {
        &[]
    }

    fn args_trip() -> Option<&'static RoundTrip> {
        F::trips().map(|trips| &trips.args)
    }

    fn checks() -> Option<&'static Checks> {
        F::checks()
    }

    fn method(message: &Infallible) -> usize {
        match *message {}
    }

    fn encode(message: &Infallible, _: &mut Envelope) -> Result<(), postcard::Error> {
        match *message {}
    }

    fn decode(_: usize, _: &[u8], _: ReplyTo) -> Result<Infallible, postcard::Error> {
        Err(postcard::Error::DeserializeBadEncoding)
    }
}

impl<F: RemoteFunction> FunctionArgs<F> {
    /// For a run whose output is dropped.
    pub(crate) fn spawned(args: F::Args) -> Self {
        Self { args, back: None }
    }
}

impl<F: RemoteFunction> Serialize for FunctionArgs<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.args.serialize(serializer)
    }
}

impl<'de, F: RemoteFunction> Deserialize<'de> for FunctionArgs<F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        F::Args::deserialize(deserializer).map(Self::spawned)
    }
}

/// Starts a run whose output goes to `back`. This happens in a task, so that neither the caller nor the
/// reader of a session waits for it.
pub(crate) fn start<F: RemoteFunction>(node: &Node, args: F::Args, back: RunBack<F::Output>) {
    let (here, back) = (node.clone(), Arc::new(back));
    node.run(Chain::carry(async move {
        let (spawn_reply, born) = SpawnReply::with_channel(Box::default());
        let start = FunctionArgs { args, back: Some(Arc::clone(&back)) };
        here.start_actor::<Running<F>>(start, spawn_reply);
        match born.await {
            Ok(Ok(newborn)) => drop(newborn.claim()),
            Ok(Err(error)) => back.answer(Err(RunError::from_start(error))),
            Err(_closed) => back.answer(Err(RunError::ShuttingDown)),
        }
    }));
}

/// Where the output of a run goes. The first answer counts.
pub(crate) struct RunBack<R>(Mutex<Option<(To<R>, Permit<RUN>)>>);

enum To<R> {
    Local(oneshot::Sender<Result<R, RunError>>),
    Remote { peer: Arc<Peer>, call: CallRef, trip: Option<&'static RoundTrip> },
}

impl<R: Serialize + DeserializeOwned + 'static> RunBack<R> {
    pub(crate) fn here() -> (Self, oneshot::Receiver<Result<R, RunError>>) {
        let (sender, answer) = oneshot::channel();
        (Self(Mutex::new(Some((To::Local(sender), Permit::default())))), answer)
    }

    /// To another node; `trip` says how its type travels.
    pub(crate) fn there(
        peer: Arc<Peer>,
        call: CallRef,
        trip: Option<&'static RoundTrip>,
        permit: Permit<RUN>,
    ) -> Self {
        Self(Mutex::new(Some((To::Remote { peer, call, trip }, permit))))
    }

    fn answer(&self, answer: Result<R, RunError>) {
        // The permit goes first: a caller that has the answer finds room.
        let to = self.0.lock().take().map(|(to, _permit)| to);
        match (to, answer) {
            (None, _) => {}
            // A caller that has given up does not see it.
            (Some(To::Local(sender)), answer) => hand_over(sender, answer),
            (Some(To::Remote { peer, call, .. }), Err(error)) => refuse(&peer, call, error),
            (Some(To::Remote { peer, call, trip }), Ok(output)) => {
                let (header, unknown) = (Header::Reply { call }, RoundTrip::new());
                let trip = trip.unwrap_or(&unknown);
                let mut payload = |out: &mut Envelope| wire::append_checked(trip, &output, out);
                let sent = peer.answer(LaneKey::of_sender(), &header, &mut payload);
                if let Some(why) = sent.err().and_then(CastError::unsendable) {
                    refuse(&peer, call, RunError::BadOutput(why));
                }
            }
        }
    }
}

/// Answers another node's run request with an error. This fails only if the session ends, which the other
/// node notices by itself.
pub(crate) fn refuse(peer: &Arc<Peer>, call: CallRef, error: RunError) {
    let header = Header::RunFailed { call, error };
    let _ = peer.answer(LaneKey::of_sender(), &header, &mut |_| Ok(()));
}

impl<F: RemoteFunction> fmt::Debug for Running<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Running").field(&F::NAME).finish()
    }
}

impl<F: RemoteFunction> fmt::Debug for FunctionArgs<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FunctionArgs").field(&F::NAME).finish()
    }
}
