//! Handles another node's requests to spawn an actor, and its answers to the requests of this node.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use super::SessionIngress;
use crate::codec::Check;
use crate::error::SpawnError;
use crate::links::signal::Signal;
use crate::node::progress::Phase;
use crate::proto::supervision::Shutdown;
use crate::remote::answer::WakeBatch;
use crate::remote::decoding::Source;
use crate::remote::delivery::EncodedMessage;
use crate::remote::wire::{CallRef, SpawnRequest};
use crate::spawn::Options;
use crate::spawn::encoded::start_encoded;
use crate::spawn::names::SpawnNames;
use crate::spawn::outcome::{Answer, RemoteSpawner, SpawnReply};

impl SessionIngress {
    /// Spawns an actor for the other node. `shutdown` is set if the spawner is a supervisor.
    pub(super) fn on_spawn(
        &self,
        request: SpawnRequest,
        shutdown: Option<Shutdown>,
        check: Check<'_>,
        args: &[u8],
    ) {
        let options = Options {
            parent: request.parent.map(|serial| self.remote_pid(serial)),
            link: request.link,
            shutdown,
            monitor: request.monitor,
            names: SpawnNames::decode((request.name, request.group)),
            timeout: Duration::from_millis(request.timeout_ms.into()),
            ..Options::default()
        };

        let peer = &self.peer.instance().node;
        let session = self.node.hold(peer);
        let permit = self.peer.permit();
        let has_room = permit.is_some();
        let spawner = RemoteSpawner {
            peer: Arc::clone(&self.peer),
            call: request.call,
            _session: session,
            permit: permit.unwrap_or_default(),
        };
        let answer = Answer::Remote(Box::new(spawner));
        let spawn_reply = SpawnReply { options: options.into(), answer };

        // Any peer may learn that a type does not exist, even one that may not spawn.
        if self.node.types().has(&request.type_name)
            && !self.node.allows_spawn(peer, &request.type_name)
        {
            return spawn_reply.fail(SpawnError::NotAllowed(self.node.name().clone()));
        }
        // A supervisor places its child on another node instead.
        if self.node.is_past_requests(Phase::Refuse)
            || (shutdown.is_some() && self.node.is_leaving())
        {
            return spawn_reply.fail(SpawnError::ShuttingDown);
        }
        if !has_room {
            self.peer.note_over_limit(&self.node, "actors");
            return spawn_reply.fail(SpawnError::Overloaded);
        }

        let args = EncodedMessage { key: request.args, check, payload: args };
        if self.node.is_joining() {
            return self.start_with_peer_data(request.type_name, &args, spawn_reply);
        }
        start_encoded(self.source(), &request.type_name, args, spawn_reply);
    }

    /// Delays a spawn until this node has [joined](crate::node::joining) its peers. It times out only if their data stops arriving.
    fn start_with_peer_data(
        &self,
        type_name: String,
        args: &EncodedMessage<'_>,
        spawn_reply: SpawnReply,
    ) {
        let (node, peer) = (self.node.clone(), Arc::clone(&self.peer));
        let (key, check, payload) = (args.key, args.check.0.to_vec(), args.payload.to_vec());
        self.node.run(async move {
            let timeout = spawn_reply.options.timeout;
            let is_over = || !node.is_joining() || node.is_leaving();
            while !node.state_waiters().within(timeout, is_over).await {
                if !node.has_delayed_starts(timeout) {
                    return spawn_reply.fail(SpawnError::Timeout);
                }
            }
            if node.is_leaving() {
                return spawn_reply.fail(SpawnError::ShuttingDown);
            }

            let args = EncodedMessage { key, check: Check(&check), payload: &payload };
            start_encoded(Source { node: &node, from: &peer }, &type_name, args, spawn_reply);
        });
    }

    /// Tells the local spawner that its actor has started on the other node.
    pub(super) fn on_spawned(&self, call: CallRef, serial: u64, wakes: &mut WakeBatch<'_>) {
        let spawner = self.on_spawn_outcome(call, Ok(serial));
        if spawner.is_some() {
            wakes.add(spawner);
        } else {
            // An actor may already have been woken for this answer.
            wakes.stop_batching();
        }
    }

    /// Passes the outcome of a spawn on the other node to the local spawner.
    /// Returns the spawner's waker if it is still to be woken.
    pub(super) fn on_spawn_outcome(
        &self,
        call: CallRef,
        outcome: Result<u64, SpawnError>,
    ) -> Option<Waker> {
        if let Some(slot) = self.peer.take_slot(call) {
            return slot.spawned(self.source(), outcome);
        }

        if let Ok(serial) = outcome {
            // The requester gave up and does not know the child, so the child is killed.
            self.node.signal(&self.remote_pid(serial), Signal::Kill);
        }
        None
    }
}
