//! The messages between the nodes of a mesh.

use starlings_discovery::internal::fuzzing::Mesh;

use super::handshake::instance;
use crate::parts;

/// The parts are alternating messages from two peers, which connect and disconnect.
pub fn run(bytes: &[u8]) {
    let peers = [instance("b@h"), instance("c@h")];
    let mut mesh = Mesh::new(&instance("a@h").node);
    for (number, part) in parts(bytes).enumerate() {
        let peer = &peers[number % peers.len()];
        mesh.change(peer, true);
        mesh.receive(peer, part);
        if number % 5 == 4 {
            mesh.change(peer, false);
        }
    }
}
