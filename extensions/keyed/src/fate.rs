//! The method with which a resident's `terminate` tells its end from a move.

use starlings_runtime::internal::hosting::CxForHosting;
use starlings_runtime::{Actor, BoxFuture, Cx, ExitReason};
use tokio::sync::oneshot;

use crate::host::FateAsked;
use crate::proto::resident::ResidentFate;

/// Adds `resident_fate` to the context of a [resident](crate::Keyed::residents). The prelude imports this trait.
pub trait ResidentContext {
    /// Tells `terminate` whether the resident ends for good, or continues in another instance. Pass it `terminate`'s reason.
    ///
    /// Use it for work that belongs to the end, such as a last bill. The reason alone cannot tell, because it is `Shutdown`
    /// for a move, after [`stop`](crate::Kind::stop), and when the last host shuts down.
    ///
    /// `Ends` is binding. The host records the end, and answers when the other hosts have that, which takes a round trip, and
    /// at most 4 s. The id is then free, and the resident does not start again, even if `terminate` panics, this node is lost,
    /// or a new host joins. From then on, `terminate` has the time limit of a resident that was stopped.
    ///
    /// The host cannot know, and answers `Unknown`:
    /// - if it has lost half of the hosts or more, such as one of two, and the resident was started before that. This lasts until
    ///   10 s after nodes with their names have returned, and at most an hour. It also applies to a host that joins meanwhile;
    /// - if the other hosts do not confirm the end in time, or one of them has taken the resident over or has ended it;
    /// - if the last host stops while a lost one may still be running, or while its own node keeps running;
    /// - outside of `terminate`, and in an actor that is no resident.
    ///
    /// At most one instance gets `Ends` for each `start`, provided that a partition forms in one step and heals within an hour, and
    /// that the larger side keeps a host, the smaller side is never without one, and wall clocks agree within 10 s. It can
    /// also happen that none does. A kill and the loss of a node skip `terminate`. So does a `stop` while the resident waits after
    /// a failure or its move takes over 5 s, and a shutdown of all hosts that comes between two instances.
    ///
    /// # Examples
    ///
    #[cfg_attr(not(doctest), doc = include_str!("examples/resident_fate.md"))]
    #[doc(alias("ends_for_good", "is_final"))]
    fn resident_fate(&self, reason: &ExitReason) -> BoxFuture<'static, ResidentFate>;
}

impl<A: Actor> ResidentContext for Cx<A> {
    fn resident_fate(&self, reason: &ExitReason) -> BoxFuture<'static, ResidentFate> {
        let (node, host, name) = (self.node().clone(), self.host_pid(), self.lasting_name());
        let (pid, reason) = (self.pid().into(), reason.clone());
        Box::pin(async move {
            let (Some(host), Some((_kind, key))) = (host, name) else {
                return ResidentFate::Unknown;
            };
            let (answer, answered) = oneshot::channel();
            node.notify(
                &host,
                FateAsked { key, pid, reason, is_confirmed: None, is_decided: false, answer },
            );
            answered.await.unwrap_or(ResidentFate::Unknown)
        })
    }
}
