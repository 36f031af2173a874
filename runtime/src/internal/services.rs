//! For every service: its state in the node, events, stored values, diagnostics, the shutdown, and retries.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings_macros::forward_to;

pub use crate::codec::{Form, NAMED_FORM, decode_kept, encode_kept};
pub use crate::diagnostics::dead_letters::Recipient;
pub use crate::diagnostics::journal::{Details, Entry, Journal, Topic};
pub use crate::diagnostics::log_limit::{LogLimit, LogLine, LogRate};
pub use crate::diagnostics::problems::{Lasting, OpenCall, Problem};
pub use crate::diagnostics::timings::{Sample, Timing};
pub use crate::diagnostics::trace::CapturedTrace;
pub use crate::hosting::succession::{Flush, Writes, current_writer};
pub use crate::node::alarm::Alarm;
pub use crate::node::followers::Follower;
pub use crate::node::joining::DELAY_NOTICE_INTERVAL;
pub use crate::node::progress::Phase;
pub use crate::node::progress::request_streams::RequestEnd;
pub use crate::node::stored_values::{ReadBack, StoreError, encode_named, encode_with};
pub use crate::node::waiters::Waiters;
pub use crate::platform::Platform;
pub use crate::proto::retry::{
    Pauses, RECHECK_INTERVAL, RetryPolicy, SOCKET_ERROR_PAUSE, START_PAUSE, STORAGE_ERROR_PAUSE,
};
pub use crate::proto::splitmix::splitmix64;
pub use crate::proto::timeouts::{
    ANSWER_WAIT_MAX, FAR_FUTURE, INSPECTION_WAIT_MAX, SHARED_WAIT_MAX, SHUTDOWN_DEFAULT, outlasts,
};
pub use crate::remote::ahead::Ahead;
use crate::{
    Actor, AnyPid, BoxFuture, CastError, ChildSpec, DownReason, Event, ExitReason, Node,
    NodeInstance, NotProvided, On, Remote,
};

#[forward_to(Node)]
pub trait NodeForServices {
    fn journal(&self) -> &Journal;
    fn admit_log_line(&self, rate: LogRate, topic: &'static str, subject: &str) -> Option<LogLine>;
    fn report_problem(&self, problem: Problem<'_>);
    fn timing(&self, operation: &'static str) -> Arc<Timing>;
    fn note_more_work(&self);
    fn has_named_values(&self) -> bool;
    fn pid_on(&self, instance: &NodeInstance, serial: u64) -> AnyPid;
    #[track_caller]
    fn run<F>(&self, task: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static;
    fn service_platform(&self) -> Platform;
    fn platform(&self) -> &Platform;
    fn notify_failure(&self, pid: &AnyPid, event: impl Event) -> bool;
    fn offer(&self, pid: &AnyPid, event: impl Event) -> bool;
    fn has_room(&self, pid: &AnyPid) -> bool;
    fn follow(&self, follower: Arc<dyn Follower>);
    fn at_end(&self, pid: &AnyPid, act: impl FnOnce() + Send + 'static);
    fn at_end_unless(
        &self,
        pid: &AnyPid,
        is_obsolete: impl Fn() -> bool + Send + 'static,
        act: impl FnOnce() + Send + 'static,
    );
    fn at_stop(&self, pid: &AnyPid, act: impl FnOnce(&ExitReason) + Send + 'static);
    fn is_informed(&self) -> bool;
    fn joins_in_real_time(&self) -> bool;
    fn delay_starts(&self);
    fn knows_methods_of<A: Remote>(&self, peer: &NodeInstance) -> bool;
    fn is_in_step(&self) -> bool;
    fn was_paused_before(&self, loss: &DownReason) -> bool;
    fn until_in_step(&self) -> impl Future<Output = ()> + Send;
    fn extension<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Arc<T>;
    fn find_extension<T: Any + Send + Sync>(&self) -> Option<Arc<T>>;
    fn thread_extension<T: Any + Send + Sync>(&self, make: fn() -> T) -> Arc<T>;
    fn is_closing(&self) -> bool;
    fn is_released(&self) -> bool;
    fn time_to_kill(&self) -> Option<Duration>;
    fn work_time_left(&self) -> Duration;
    fn grace_period(&self, wanted: Duration) -> Duration;
    fn check_provided(&self) -> Result<(), NotProvided>;
    fn is_starting(&self) -> bool;
    fn encode_stored<T: Serialize + ?Sized>(
        &self,
        value: &T,
        bytes_max: usize,
        readers: &[ReadBack],
    ) -> Result<(Vec<u8>, Form), StoreError>;
    fn read_kept<T: DeserializeOwned>(&self, bytes: &[u8], form: Form) -> Result<T, String>;
    fn state_waiters(&self) -> &Waiters;
    fn hold_while(&self, needs: impl Fn(&NodeInstance) -> bool + Send + Sync + 'static);
    fn flush_before_successors(&self, flush: Flush);
    fn delay_successors(&self, until: BoxFuture<'static, ()>);
    fn has_transport(&self) -> bool;
    fn is_hidden(&self) -> bool;
    fn on_phase(&self, phase: Phase, name: &'static str, step: fn(Node) -> BoxFuture<'static, ()>);
}

#[forward_to(AnyPid)]
pub trait PidForServices {
    fn is_on_leaving_node(&self) -> bool;
    fn is_on_dead_node(&self) -> bool;
    fn is_on_starting_node(&self) -> bool;
    #[must_use]
    fn sibling(&self, serial: u64) -> Self;
}

#[forward_to(ChildSpec)]
pub trait ChildSpecForServices {
    #[must_use]
    fn running<A: Actor>(self) -> Self;
    #[must_use]
    fn id_within(self, prefix: &str) -> Self;
    fn has_id(&self, id: &str) -> bool;
}

#[forward_to(DownReason)]
pub trait DownReasonForServices {
    fn is_failure(&self) -> bool;
}

#[forward_to(On)]
pub trait OnForServices {
    fn relay_named<A: Remote>(&self, name: &str, message: A::Message) -> Result<(), CastError>;
    fn cast_named_with_own_flow_control<A: Remote>(
        &self,
        name: &str,
        message: A::Message,
    ) -> Result<(), CastError>;
}
