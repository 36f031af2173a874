//! Seeds for the messages of the mesh and the inspector.

#![expect(deprecated, reason = "nodes still send the answers of the inspector")]

use std::time::Duration;

use starlings::runtime::{ActorInfo, AnyPid};
use starlings::{NodeStats, TreeNode};

use super::encoded;
use crate::joined;
use crate::targets::handshake::instance;

/// Sequences of the messages that the nodes of a mesh exchange.
pub fn mesh() -> Vec<Vec<u8>> {
    let messages = starlings_discovery::fuzzing::mesh_messages(&instance("d@h"));
    vec![joined(&messages), joined(&[messages.clone(), messages].concat())]
}

/// Answers of an inspector, of each kind.
pub fn inspector() -> Vec<Vec<u8>> {
    let pid = AnyPid::unbound(instance("b@h"), 7);
    let info = ActorInfo {
        pid: pid.clone(),
        type_name: "shop".to_owned(),
        mailbox_len: 1,
        mailbox_capacity: 300,
        oldest: Some(Duration::from_millis(5)),
        handled: 2,
        postponed: 3,
        dropped: 4,
        parent: Some(pid.clone()),
        traps_exits: true,
        links: vec![pid.clone()],
        monitors: 5,
        watchers: 6,
        names: vec!["till".to_owned()],
    };
    let (id, type_name) = ("till".to_owned(), "shop".to_owned());
    let mailbox_len = Some(3);
    let tree = vec![TreeNode { depth: 1, id, pid: Some(pid), type_name, restarts: 2, mailbox_len }];
    let stats = NodeStats {
        actors: 1,
        spawned: 2,
        exited: 300,
        refused: 4,
        undeliverable: 5,
        nodes: vec![instance("b@h").node],
        address: Some("h:1".to_owned()),
    };
    let of = |kind: u8, answer: Vec<u8>| [vec![kind], answer].concat();
    vec![of(0, encoded(&Some(info))), of(1, encoded(&tree)), of(2, encoded(&stats))]
}
