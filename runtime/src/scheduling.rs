//! Where actors run, and how they share tokio's threads.

pub(crate) mod coop_budget;
pub(crate) mod first;
pub(crate) mod requeue;
pub(crate) mod running;
pub(crate) mod task_or_thread;
pub(crate) mod time_slice;

use std::future::Future;
use std::pin::Pin;

/// A boxed future that is `Send`, as returned by the methods of object-safe traits.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
