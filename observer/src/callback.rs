//! Calls a function that the program has given to the observer, such as a health check.
//!
//! The function runs on a thread for blocking work, so the observer keeps answering whatever the function does. Requests
//! that overlap share one call, so they do not wait for each other, and a hung function occupies only one thread.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

const NO_MESSAGE: &str = "a panic without a message";

/// A function of the program, with its name for messages.
pub(crate) struct Callback<T> {
    name: String,
    function: Arc<dyn Fn() -> T + Send + Sync>,
    /// The outcome of the latest call, which is `None` while that call runs.
    latest: Mutex<Option<Outcome<T>>>,
}

/// Why a call has no result.
#[derive(Debug, Clone)]
pub(crate) enum Failure {
    Panicked { message: String },
    TimedOut,
}

type Outcome<T> = watch::Receiver<Option<Result<T, Failure>>>;

impl<T: Clone + Send + Sync + 'static> Callback<T> {
    pub(crate) fn new(name: &str, function: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Self { name: name.to_owned(), function: Arc::new(function), latest: Mutex::default() }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Calls the function unless it is running, and returns a future of its result. The timeout begins at once.
    pub(crate) fn start(&self, timeout: Duration) -> impl Future<Output = Result<T, Failure>> {
        let mut outcome = self.join_or_call();
        let deadline = Instant::now() + timeout;
        async move {
            let Ok(finished) = timeout_at(deadline, outcome.wait_for(Option::is_some)).await else {
                return Err(Failure::TimedOut);
            };

            // The sender is dropped without a result if dropping a panic's payload panics too.
            let result = finished.ok().and_then(|result| result.clone());
            result.unwrap_or_else(|| Err(Failure::Panicked { message: NO_MESSAGE.to_owned() }))
        }
    }

    fn join_or_call(&self) -> Outcome<T> {
        let mut latest = self.latest.lock();
        latest.take_if(|outcome| outcome.borrow().is_some() || outcome.has_changed().is_err());
        latest.get_or_insert_with(|| self.call()).clone()
    }

    fn call(&self) -> Outcome<T> {
        let (sender, outcome) = watch::channel(None);
        let function = Arc::clone(&self.function);
        tokio::task::spawn_blocking(move || {
            let result = catch_unwind(AssertUnwindSafe(&*function));
            let result = result.map_err(|panic| Failure::Panicked { message: message_of(&*panic) });
            sender.send_replace(Some(result));
        });
        outcome
    }
}

impl<T> fmt::Debug for Callback<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Callback").field(&self.name).finish()
    }
}

fn message_of(panic: &(dyn Any + Send)) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let literal = panic.downcast_ref::<&str>().copied();
    formatted.or(literal).unwrap_or(NO_MESSAGE).to_owned()
}
