//! The state machines of this crate, for the fuzz targets.

use starlings_replication::internal::proto::Machine;
use starlings_runtime::AnyPid;

use crate::proto::name::Name;
use crate::proto::{presence, topics};

/// Returns the machine of a node that subscribes to a topic.
pub fn topics(me: AnyPid, topic: &str) -> impl Machine + use<> {
    let mut state = topics::State::new(me);
    state.subscribe(&Name::new(topic).expect("a valid name")).expect("there is room");
    state
}

/// Returns the machine of a node that follows the presence entries of a topic.
pub fn presence(me: AnyPid, topic: &str) -> impl Machine + use<> {
    let mut state = presence::State::new(me);
    state.watch(&Name::new(topic).expect("a valid name"));
    state
}
