//! Lets a service carry the calls that a program makes through a [`Ref`](crate::Ref), as the delivery of a reminder does.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use crate::error::reference::RefError;
use crate::scheduling::BoxFuture;

/// A reply of any type.
pub type BoxedReply = Box<dyn Any + Send>;

/// Another way for calls to reach a durable actor.
pub trait Detour: Send + Sync {
    /// Carries a message of the actor, and returns the reply. After `None`, the message must be in its place, and the caller sends it
    /// in the usual way.
    fn call(
        self: Arc<Self>,
        message: &mut Option<Box<dyn Any + Send>>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Option<BoxedReply>, RefError>>;
}
