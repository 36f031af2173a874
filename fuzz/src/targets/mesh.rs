//! The messages between the nodes of a mesh, and the answers of an inspector.

#![expect(deprecated, reason = "nodes still send the answers of the inspector")]

use starlings::runtime::{ActorInfo, append, decode};
use starlings::{NodeStats, TreeNode};
use starlings_discovery::fuzzing::Mesh;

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

/// Decodes one answer of an inspector. The first byte selects its type.
pub fn inspect(bytes: &[u8]) {
    match bytes.split_first() {
        Some((0, answer)) => survives::<Option<ActorInfo>>(answer),
        Some((1, answer)) => survives::<Vec<TreeNode>>(answer),
        Some((_, answer)) => survives::<NodeStats>(answer),
        None => {}
    }
}

fn survives<T>(answer: &[u8])
where
    T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    if let Ok(answer) = decode::<T>(answer) {
        let mut again = Vec::new();
        append(&answer, &mut again).expect("an answer");
        assert_eq!(decode::<T>(&again).as_ref(), Ok(&answer), "encoded again");
    }
}
