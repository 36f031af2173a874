//! The methods of a kind that start, stop and list its residents.

use starlings_runtime::internal::hosting::Encoded;
use starlings_runtime::internal::services::{NodeForServices, ReadBack, StoreError};
use starlings_runtime::{Call, Pid, Remote, Spawnable};

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _};
use crate::kind::Kind;
use crate::proto::{IDS_PER_PAGE, Rejection, ResidentAnswer};

/// The most bytes that the encoded arguments of a resident may have. Larger ones fail with `TooLarge`.
///
/// Every node that hosts the kind keeps the arguments of all its residents in memory.
const RESIDENT_ARGS_BYTES_MAX: usize = 1 << 20;

/// Every host has all ids, so `list` asks the host of an arbitrary key.
const LIST_KEY: &str = "list";

impl<A: Spawnable> Kind<A> {
    /// Starts a [resident](crate::Keyed::residents), which runs until it exits normally or is [stopped](Self::stop).
    ///
    /// `id` is the key by which [`Kind::get`] reaches the actor. It can be used again afterwards, but a cast that is still
    /// on its way to the earlier resident may then reach the new one, so prefer fresh ids.
    ///
    /// This returns when all connected hosts have recorded the resident, or two of them if the others do not answer within
    /// a second. It does not wait for `init`. It waits for up to 30 s while the id's shard moves, and for up to 5 s while no
    /// node hosts the kind.
    ///
    /// If both sides of a partition start one id, only the later resident remains afterwards.
    ///
    /// # Errors
    /// - `InUse` if a resident has this id. That resident keeps its own arguments, and has the id until it has exited.
    /// - `Start`, with an exit reason of the kind `HostsLost`, if the kind declares checkpoints and the id's last resident has
    ///   finished on the smaller side of a partition, because the larger side may still run it. Hosts that have lost most of
    ///   the others count as that side for an hour, or until those are replaced. [`stop`](Self::stop) frees the id, and ends
    ///   the resident on both sides.
    /// - `TooLarge` if the arguments exceed 1 MiB, and `BadArguments` if they cannot be encoded, or the host cannot decode
    ///   them.
    /// - `Mismatch` if the kind was not declared with `residents`, or with another actor type.
    /// - `BadKind`, `BadKey` and `Full`.
    /// - `Unavailable` and `Unconfirmed`, after which the resident may exist. Repeating the call then fails with `InUse`, or
    ///   starts the resident again if it has already finished.
    ///
    /// # Cancel safety
    /// When the future is dropped, the resident may be started.
    #[doc(alias("start_child", "spawn"))]
    pub async fn start(&self, id: &str, args: A::Args) -> Result<(), KeyedError> {
        let args = self.encode(args)?;
        let run = self.node().platform().random();
        self.ask_host(id, |host| host.start_resident(id.to_owned(), run, args.clone())).await
    }

    fn encode(&self, args: A::Args) -> Result<Encoded, KeyedError> {
        let bytes_max = RESIDENT_ARGS_BYTES_MAX;
        match self.node().encode_stored(&args, bytes_max, &[ReadBack::of::<A::Args>()]) {
            Ok((bytes, form)) => Ok(Encoded { form, bytes: bytes.into() }),
            Err(StoreError::BadValue(why)) => Err(KeyedError::BadArguments(why)),
            Err(StoreError::TooLarge { bytes }) => Err(KeyedError::TooLarge { bytes, bytes_max }),
        }
    }
}

impl<A: Remote> Kind<A> {
    /// Stops a [resident](crate::Keyed::residents) for good. Returns `false` if no resident has this id.
    ///
    /// The actor handles the messages in its mailbox, and exits with the reason `Shutdown`. This method does not wait for
    /// that, so a resident may stop itself. The id is free at once, and its next resident starts after that exit. It gets
    /// no handoff state from this one, but saved state belongs to the id, and remains. An actor that is still running after
    /// twice the kind's `shutdown` time is killed.
    ///
    /// If the resident is moving, this first waits up to 5 s for its next instance, so that
    /// [`resident_fate`](crate::ResidentContext::resident_fate) can tell that instance of the end.
    ///
    /// During a partition, the other side keeps running the resident until the sides reconnect. A stop also ends an
    /// earlier start on the other side, by the two nodes' clocks, if they reconnect within ten minutes.
    ///
    /// # Errors
    /// `BadKind`, `BadKey` or `Mismatch`. After `Unavailable` or `Unconfirmed`, the resident may have been stopped, and it
    /// is safe to repeat the call.
    ///
    /// # Cancel safety
    /// When the future is dropped, the resident may be stopped.
    #[doc(alias = "terminate_child")]
    pub async fn stop(&self, id: &str) -> Result<bool, KeyedError> {
        let request = self.node().platform().random();
        self.ask_host(id, |host| host.stop_resident(id.to_owned(), request)).await
    }

    /// Returns the sorted ids of all [residents](crate::Keyed::residents), including those that wait for a restart.
    ///
    /// A long list is fetched in several parts, so it may lack a resident that starts meanwhile, or include one that ends.
    /// The report `residents` shows the state of each.
    ///
    /// # Errors
    /// `BadKind`, `Mismatch` or `Unavailable`.
    #[doc(alias = "which_children")]
    pub async fn list(&self) -> Result<Vec<String>, KeyedError> {
        let mut ids: Vec<String> = Vec::new();
        loop {
            let after = ids.last().cloned().unwrap_or_default();
            let page = self.ask_host(LIST_KEY, |host| host.list_residents(after.clone())).await?;
            let is_last = page.len() < IDS_PER_PAGE;
            ids.extend(page);
            if is_last {
                return Ok(ids);
            }
        }
    }

    async fn ask_host<T: Send + 'static>(
        &self,
        id: &str,
        request: impl Fn(&Pid<Host>) -> Call<Host, ResidentAnswer<T>>,
    ) -> Result<T, KeyedError> {
        let answer = self.via(id).ask_host(request).await?;
        answer.map_err(|rejection| rejection_error(rejection, self.name(), id))
    }
}

pub(crate) fn rejection_error(rejection: Rejection, kind: &str, id: &str) -> KeyedError {
    match rejection {
        Rejection::InUse => KeyedError::InUse(id.to_owned()),
        Rejection::BadArguments(why) => KeyedError::BadArguments(why),
        Rejection::Unconfirmed => KeyedError::Unconfirmed,
        Rejection::LastHostLeaves => KeyedError::Unavailable(kind.to_owned()),
        Rejection::NoResidents => KeyedError::Mismatch(format!(
            "`start`, `stop` and `list` need a type that is declared with `Keyed::residents`, and {kind:?} is not"
        )),
    }
}
