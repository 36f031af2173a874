//! Private parts of this crate that the fuzz targets in `tests/fuzz/` need. Compiled only with `--cfg starlings_fuzz`.

use std::time::Duration;

use starlings_replication::internal::proto::batch;
use starlings_runtime::internal::services::RetryPolicy;
use starlings_runtime::{NodeId, NodeInstance};

use crate::proto::mesh::wire::{Known, Message};
use crate::proto::mesh::{Input, KNOWN_MAX, Output, State};

/// One node of a mesh.
#[derive(Debug)]
pub struct Mesh {
    me: NodeId,
    state: State,
    now: Duration,
}

impl Mesh {
    /// Creates a node that can be dialled.
    #[must_use]
    pub fn new(me: &NodeId) -> Self {
        let state = State::new(me.clone(), Some("h:1".to_owned()));
        Self { me: me.clone(), state, now: Duration::ZERO }
    }

    /// Reports that the session with a peer went up or down.
    pub fn change(&mut self, peer: &NodeInstance, is_up: bool) {
        let peer = peer.clone();
        self.handle(if is_up { Input::Up(peer) } else { Input::Down(peer) });
    }

    /// Handles bytes from a peer. Returns whether they decode as messages.
    pub fn receive(&mut self, from: &NodeInstance, bytes: &[u8]) -> bool {
        let Some(messages) = read(bytes) else { return false };
        for message in messages {
            assert_eq!(read(&message.encode()), Some(vec![message.clone()]), "encoded again");
            self.handle(Input::Received { from: from.clone(), message });
        }
        self.now += Duration::from_secs(1);
        self.handle(Input::Elapsed);
        true
    }

    fn handle(&mut self, input: Input) {
        let mut outbox = Vec::new();
        self.state.handle(self.now, input, &mut outbox);
        for output in outbox {
            match output {
                Output::Send { to, message } => {
                    assert!(self.state.peers().any(|peer| *peer == to), "{to:?} is no peer");
                    let is_small = |known: &Vec<Known>| (1..=KNOWN_MAX).contains(&known.len());
                    assert!(!matches!(&message, Message::Know(known) if !is_small(known)));
                }
                Output::Follow { node, .. } | Output::Unfollow(node) => {
                    assert_ne!(node, self.me, "it is itself");
                }
                Output::SeenAt(_) => {}
            }
        }
        let due = self.state.deadline();
        assert!(
            due.is_none_or(|due| due <= self.now + RetryPolicy::ANTI_ENTROPY.max),
            "{due:?} at {:?}",
            self.now
        );
    }
}

/// Returns encoded sample messages of the mesh protocol.
#[must_use]
pub fn mesh_messages(known: &NodeInstance) -> Vec<Vec<u8>> {
    let address = "h:2".to_owned();
    let meet = |address, is_again| Message::Meet { address, is_again };
    let known = Known { node: known.clone(), address: address.clone() };
    let messages = [meet(Some(address), false), meet(None, true), Message::Know(vec![known])];
    messages.iter().map(|message| message.encode().to_vec()).collect()
}

fn read(bytes: &[u8]) -> Option<Vec<Message>> {
    batch::read(bytes).ok()?.iter().map(Message::read).collect()
}
