//! The address of one instance, for a `Ref` that was made from a pid.
//!
//! No other instance can follow, so its router queues nothing. Messages take the path of those by pid, and stay in order
//! with them.

use std::future::{pending, ready};
use std::sync::Arc;

use super::address::{Address, Space};
use super::router::{Instance, Mode};
use crate::error::reference::RefError;
use crate::error::{CallError, CastError};
use crate::links::signal::Signal;
use crate::locator::{Location, Locator, Need};
use crate::mailbox::Refused;
use crate::message::erased::{ActorType, AnyMessage};
use crate::message::sending::{cast_or_report, cast_remote};
use crate::message::waiting_for_room::{cast_wait_local, cast_wait_remote};
use crate::node::Node;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::wire::DrainRequest;
use crate::scheduling::BoxFuture;

/// The only instance of an address.
pub(super) struct Fixed {
    pub(super) instance: Instance,
    pub(super) lifetime: Lifetime,
}

/// What happens to an actor when the last clone of its `Ref` is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lifetime {
    Independent,
    StopsOnDrop,
}

impl Node {
    pub(super) fn address_of_pid(
        &self,
        actor: &'static ActorType,
        pid: &AnyPid,
        lifetime: Lifetime,
    ) -> Address {
        let space = self.shared_space(actor, Space::Pids, &mut || Some(Arc::new(NoSuccessor)));
        let fixed = Fixed { instance: Instance::of(self, actor, pid), lifetime };
        space.unshared_address(&format!("{pid:?}"), Mode::Fixed(Box::new(fixed)))
    }
}

impl Fixed {
    pub(super) fn cast(&self, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        match &self.instance {
            Instance::Local(cell) => message.offer(&**cell).map_err(|refused| {
                let error = match refused {
                    Refused::Full(()) => CastError::Overloaded,
                    Refused::Closed(()) => CastError::NoProc,
                };
                cell.discard_refused(message, error)
            }),
            Instance::Remote(pid) => {
                self.instance.check_type(message).map_err(CastError::BadMessage)?;
                cast_or_report(pid, message)
            }
        }
    }

    pub(super) async fn cast_wait(&self, message: &mut dyn AnyMessage) -> Result<(), CastError> {
        match &self.instance {
            Instance::Local(cell) => cast_wait_local(&**cell, message.boxed()).await,
            Instance::Remote(pid) => {
                self.instance.check_type(message).map_err(CastError::BadMessage)?;
                match cast_remote(pid, message) {
                    Err(CastError::Overloaded) => cast_wait_remote(pid, message.boxed()).await,
                    sent => sent,
                }
            }
        }
    }

    /// Called when the last clone of the `Ref`, and the last call through it, are gone.
    pub(super) fn on_dropped(&self, node: &Node) {
        if self.lifetime == Lifetime::Independent {
            return;
        }

        let pid = self.instance.pid().clone();
        let drain = Signal::Drain(DrainRequest::Begin(ExitReason::Shutdown));
        if pid.is_local() {
            return node.signal(&pid, drain);
        }

        // The clones may have sent casts on other lanes, which the signal must not overtake.
        let own = node.clone();
        node.run(async move {
            if !pid.home().has_session() {
                let _ = own.reach(pid.node()).await;
            }
            pid.home().flush_lanes(&own).await;
            own.signal(&pid, drain);
        });
    }
}

/// The locator of [`Space::Pids`].
#[derive(Debug)]
struct NoSuccessor;

impl Locator for NoSuccessor {
    fn check(&self, _: &str) -> Result<(), RefError> {
        Ok(())
    }

    fn locate<'a>(&'a self, _: &'a str, _: Need) -> BoxFuture<'a, Result<Location, RefError>> {
        Box::pin(ready(Err(CallError::NoProc.into())))
    }

    fn is_current(&self, _: &str, _: &Location) -> bool {
        false
    }

    fn changed<'a>(&'a self, _: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(pending())
    }

    fn has_candidates(&self, _: &str) -> bool {
        false
    }
}
