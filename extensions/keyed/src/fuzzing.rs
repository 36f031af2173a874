//! The state machine of this crate, for the fuzz targets.

use std::time::Duration;

use starlings_registry::Key;
use starlings_replication::internal::proto::{Machine, Output};
use starlings_runtime::AnyPid;
use starlings_runtime::internal::services::PidForServices;

use crate::KindInfo;
use crate::proto::{Outbox, Shape, State};

/// A node that hosts the kind `carts`, with the commands that the targets give it.
pub trait Hosting: Machine {
    /// Stops hosting the kind.
    fn stop_hosting(&mut self, outbox: &mut Vec<Output<Self::Event>>);

    /// Returns the kinds that the node knows.
    fn kinds(&self) -> Vec<KindInfo>;
}

/// Returns a node that has declared the kind while it was alone.
pub fn declared(me: AnyPid) -> impl Hosting {
    let shape = Shape { slots: 4, actor: "cart".to_owned(), has_residents: false };
    let host = me.sibling(1);
    let mut state = State::new(me);
    state
        .declare(Duration::ZERO, (&carts(), shape), &host, false, &mut Vec::new())
        .expect("it is the first");
    state
}

impl Hosting for State {
    fn stop_hosting(&mut self, outbox: &mut Outbox) {
        self.stop(Duration::ZERO, &carts(), outbox);
    }

    fn kinds(&self) -> Vec<KindInfo> {
        self.report(Duration::ZERO)
    }
}

fn carts() -> Key {
    Key::new("carts").expect("a key")
}
