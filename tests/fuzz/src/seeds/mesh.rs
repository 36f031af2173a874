//! Seeds for the messages of the mesh.

use crate::joined;
use crate::targets::handshake::instance;

/// Sequences of the messages that the nodes of a mesh exchange.
pub fn mesh() -> Vec<Vec<u8>> {
    let messages = starlings_discovery::internal::fuzzing::mesh_messages(&instance("d@h"));
    vec![joined(&messages), joined(&[messages.clone(), messages].concat())]
}
