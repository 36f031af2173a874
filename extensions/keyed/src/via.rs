//! A key as an address whose methods take closures.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use starlings_runtime::internal::hosting::{
    Address, CAST_WAIT_MAX, CallForHosting, Need, NodeForHosting, OWNER_WAIT_MAX, Retry,
};
use starlings_runtime::internal::services::OpenCall;
use starlings_runtime::{Call, CallError, CastError, Node, Pid, RefError, Remote, SpawnError};
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, timeout_at};

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _};
use crate::kind::Kind;
use crate::proto::Refusal;

/// The address of a key's actor on any node, returned by [`Kind::via`]. A message starts the actor if it is not
/// running.
///
/// Its methods take closures, which receive the pid of the current instance. [`Kind::get`] is more convenient, unless the
/// actor is written by hand. A message waits for up to 30 s while the key moves or its actor starts, and for up to 5 s
/// while no node hosts the key.
pub struct ViaKey<A> {
    kind: Kind<A>,
    address: Address,
}

/// The end of one message's wait. It reads no clock unless there is something to wait for.
#[derive(Default)]
struct Deadline(Option<Instant>);

impl Deadline {
    fn get(&mut self, node: &Node) -> Instant {
        let time = || node.start_wait_max().map_or(CAST_WAIT_MAX, |max| max.min(CAST_WAIT_MAX));
        *self.0.get_or_insert_with(|| Instant::now() + time())
    }
}

impl<A: Remote> ViaKey<A> {
    pub(crate) const fn new(kind: Kind<A>, address: Address) -> Self {
        Self { kind, address }
    }

    /// Calls the actor. If the actor moves or exits before it begins to handle the call, the call goes to the key's
    /// next actor.
    ///
    /// # Errors
    /// `Call` if the call failed; the [`CallError`] says whether it may have been handled. If the call was not sent,
    /// any other [`KeyedError`] except `Cast` and `Unconfirmed`.
    ///
    /// # Cancel safety
    /// When the future is dropped, the actor may be started, and a call that was sent may be carried out.
    pub async fn call<R: Send + 'static>(
        &self,
        call: impl Fn(&Pid<A>) -> Call<A, R> + Send,
    ) -> Result<R, KeyedError> {
        let mut deadline = Deadline::default();
        let mut retry = Retry::default();
        let mut refused_by = None;
        let address = fmt::from_fn(|f| write!(f, "{}/{}", self.kind.name(), self.address.key()));
        loop {
            // This covers only the search for an instance, because a call that was sent counts its own failure.
            let open = OpenCall::new(self.kind.node(), A::NAME, &address);
            let search = async {
                if let Some(pid) = refused_by.take() {
                    self.on_refused(&pid, &mut retry, &mut deadline).await?;
                }
                self.started(&mut deadline).await
            };
            let found = match search.await {
                // That no resident has the id is an answer, and is not counted.
                Err(error) if error.is_no_resident() => Ok(Err(error)),
                other => other.map(Ok),
            };
            let pid = open.finish(found, KeyedError::kind)??;
            match call(&pid).retried_after_no_proc().await {
                Err(CallError::NoProc) => refused_by = Some(pid),
                answer => return Ok(answer?),
            }
        }
    }

    /// Sends a cast to the actor. Casts that are awaited one after another are handled in that order, even if the actor
    /// restarts or moves.
    ///
    /// Outside of an actor, this waits until the key's actor has started. Inside an actor it does not, because two actors
    /// that cast to each other would wait for each other. A cast to an actor that then fails to start becomes a
    /// [dead letter](starlings_runtime::Node::dead_letters).
    ///
    /// # Errors
    /// Any [`KeyedError`] except `Call` and `Unconfirmed`; nothing was sent.
    ///
    /// # Cancel safety
    /// When the future is dropped, nothing was sent; the actor may be started.
    pub async fn cast(
        &self,
        cast: impl Fn(&Pid<A>) -> Result<(), CastError> + Send,
    ) -> Result<(), KeyedError> {
        let mut deadline = Deadline::default();
        let mut retry = Retry::default();
        loop {
            consume_budget().await;
            let pid = match self.address.pid_for_casts_now() {
                Some(pid) => pid,
                None => Box::pin(self.wait(self.address.pid_for_casts(), &mut deadline)).await?,
            };
            let pid = self.address.redirect(pid);
            match cast(&pid) {
                Err(CastError::NoProc) => self.on_refused(&pid, &mut retry, &mut deadline).await?,
                sent => return Ok(sent?),
            }
        }
    }

    /// Returns the actor's current pid, for a link or a monitor. The pid becomes stale when the actor moves or is
    /// passivated.
    ///
    /// # Errors
    /// Any [`KeyedError`] except `Call`, `Cast` and `Unconfirmed`.
    ///
    /// # Cancel safety
    /// When the future is dropped, the actor may be started.
    pub async fn pid(&self) -> Result<Pid<A>, KeyedError> {
        self.started(&mut Deadline::default()).await
    }

    pub(crate) async fn set_kept(&self, keeps: bool) -> Result<(), KeyedError> {
        let request = |host: &Pid<Host>| {
            let answer = host.keep(self.address.key().to_owned(), keeps);
            // `Unconfirmed` is final, whereas the locator repeats a request after other refusals.
            async move {
                Ok(match answer.await? {
                    Err(Refusal::Unconfirmed) => Ok(Err(KeyedError::Unconfirmed)),
                    other => other.map(Ok),
                })
            }
        };
        let answered = self.kind.locator().ask(self.address.key(), request);
        match self.wait(answered, &mut Deadline::default()).await {
            // A host of residents answers in a form that callers of every release understand.
            Err(KeyedError::Start(SpawnError::BadArguments(why))) => Err(KeyedError::Mismatch(why)),
            answer => answer?.value,
        }
    }

    pub(crate) async fn passivate(&self) -> Result<bool, KeyedError> {
        self.ask_host(|host| host.passivate(self.address.key().to_owned())).await
    }

    /// Sends a request to the host of the key, and repeats it while the key moves.
    pub(crate) async fn ask_host<T: Send + 'static>(
        &self,
        request: impl Fn(&Pid<Host>) -> Call<Host, Result<T, Refusal>>,
    ) -> Result<T, KeyedError> {
        let answered = self.kind.locator().ask(self.address.key(), request);
        Ok(self.wait(answered, &mut Deadline::default()).await?.value)
    }

    async fn started(&self, deadline: &mut Deadline) -> Result<Pid<A>, KeyedError> {
        consume_budget().await;
        match self.address.pid_now(Need::Started) {
            Some(pid) => Ok(pid),
            // Boxed, so that the future of a call to a known pid stays small.
            None => Box::pin(self.wait(self.address.pid(Need::Started), deadline)).await,
        }
    }

    async fn on_refused(
        &self,
        by: &Pid<A>,
        retry: &mut Retry,
        deadline: &mut Deadline,
    ) -> Result<(), KeyedError> {
        if deadline.get(self.kind.node()) <= Instant::now() {
            return Err(self.unavailable());
        }
        Box::pin(self.address.on_refused::<A>(by.any(), retry)).await;
        Ok(())
    }

    /// Applies the two time limits.
    async fn wait<T>(
        &self,
        work: impl Future<Output = Result<T, RefError>>,
        deadline: &mut Deadline,
    ) -> Result<T, KeyedError> {
        let locator = self.kind.locator();
        let key = self.address.key();
        consume_budget().await;
        locator.check_key(key)?;
        let mut work = pin!(work);
        let mut unowned = pin!(locator.is_unowned_for(key, OWNER_WAIT_MAX));
        let first = poll_fn(|task| match work.as_mut().poll(task) {
            Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
            Poll::Pending => unowned.as_mut().poll(task).map(|()| None),
        });
        match timeout_at(deadline.get(self.kind.node()), first).await {
            Ok(Some(Ok(value))) => Ok(value),
            Ok(Some(Err(RefError::Mismatch(why)))) => Err(KeyedError::Mismatch(why)),
            Ok(Some(Err(RefError::Full(node)))) => Err(KeyedError::Full(node)),
            Ok(Some(Err(RefError::Start(error)))) => Err(KeyedError::Start(error)),
            Ok(Some(Err(_)) | None) | Err(_) => Err(self.unavailable()),
        }
    }

    fn unavailable(&self) -> KeyedError {
        KeyedError::Unavailable(self.kind.name().to_owned())
    }
}

impl<A> Clone for ViaKey<A> {
    fn clone(&self) -> Self {
        Self { kind: self.kind.clone(), address: self.address.clone() }
    }
}

impl<A> fmt::Debug for ViaKey<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ViaKey").field(&self.kind.name()).field(&self.address.key()).finish()
    }
}
