//! Functions with `#[remote]`, which other nodes can run by name.
//!
//! ```text
//!   caller                                    node that runs it
//!   ──────                                    ─────────────────
//!   Run (function/run.rs)     Header::Run ──▶ Registered (function/registered.rs)
//!                                             Running, an actor (function/running.rs)
//!                      ◀── Reply | RunFailed  RunBack (function/running.rs)
//! ```
//!
//! A run is an actor of the node that runs the function: it is listed among the actors, can be killed, and
//! ends when the node shuts down. [`On::run`](crate::On::run) waits for its output,
//! [`On::spawn_fn`](crate::On::spawn_fn) returns its pid. No code is moved: a node knows a function because
//! its program contains and registers it.
//! Source: OTP `erpc`, `spawn/4`; `docs/contributing/decisions.md`, D25.

pub(crate) mod error;
pub(crate) mod registered;
pub(crate) mod run;
pub(crate) mod running;

use std::future::Future;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::Node;
use crate::remote::fingerprint::{self, Checks, Shape};
use crate::remote::round_trip::RoundTrip;
use crate::remote::wire::MethodKey;

/// A function that other nodes can run by its name. `#[remote]` implements this for the type that it generates from a
/// function.
///
/// The arguments and the output are sent between nodes, so both must implement `Serialize` and `Deserialize`.
///
/// # Source
/// Modelled on OTP's `erpc:call/5`, but a function is identified by its name and schema instead of its module, function
/// and arity.
pub trait RemoteFunction: Send + Sync + 'static {
    /// The function's stable name in the cluster. Functions and spawnable types share one namespace.
    const NAME: &'static str;

    /// The type of the argument, or a tuple of the arguments' types.
    type Args: Serialize + DeserializeOwned + Send + 'static;

    /// The type of the output. A `Result` gets no special treatment.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Returns a hash of the function's name and the schemas of its arguments and output. The code that `#[remote]`
    /// generates computes it only once.
    #[must_use]
    fn key() -> MethodKey {
        function_key::<Self::Args, Self::Output>(Self::NAME)
    }

    /// What is known of how its arguments and output travel; found out each time, if nothing is kept.
    #[doc(hidden)]
    #[must_use]
    fn trips() -> Option<&'static FunctionTrips> {
        None
    }

    /// The checks of its arguments and output. Without them, requests are compared by their keys alone.
    #[doc(hidden)]
    #[must_use]
    fn checks() -> Option<&'static Checks> {
        None
    }

    /// Runs the function on `node`.
    fn run(args: Self::Args, node: &Node) -> impl Future<Output = Self::Output> + Send;
}

/// How the arguments and the output of a function travel.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct FunctionTrips {
    pub(crate) args: RoundTrip,
    pub(crate) output: RoundTrip,
}

impl FunctionTrips {
    /// Of a function that was not asked for yet.
    #[must_use]
    pub const fn new() -> Self {
        Self { args: RoundTrip::new(), output: RoundTrip::new() }
    }
}

/// Computes the hash that identifies a function: see [`RemoteFunction::key`].
#[must_use]
pub fn function_key<Args: DeserializeOwned, Output: DeserializeOwned>(name: &str) -> MethodKey {
    fingerprint::method_key::<Args, Output>(name, "run")
}

/// The same, of arguments one by one.
#[doc(hidden)]
#[must_use]
pub fn function_key_of(name: &str, args: &[Shape], output: &Shape) -> MethodKey {
    match args {
        [only] => fingerprint::key_of(name, "run", only, output),
        all => fingerprint::method_key_of(name, "run", all, output),
    }
}
