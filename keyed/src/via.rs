//! A key as an address.

use std::fmt;
use std::time::Duration;

use starlings_registry::Key;
use starlings_runtime::{AnyPid, BoxFuture, Call, CallError, CastError, Node, Pid, Remote};
use tokio::task::coop::consume_budget;
use tokio::time::{Instant, sleep};

use crate::error::KeyedError;
use crate::host::{Host, HostMethods as _, Refusal};
use crate::kind::Kind;
use crate::proto::kind_of;
use crate::routes::{Question, Routes, Way};
use crate::service;

/// How long a message waits while no node has its key. 5 s, as a call waits for its answer.
const OWNER_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a message waits all in all, while its key moves or its actor starts. 30 s: its node may have to drain first,
/// and then its actor.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(30);

/// Shortest and longest time between two looks for the actor.
const LOOK_MIN: Duration = Duration::from_millis(1);
const LOOK_MAX: Duration = Duration::from_millis(50);

/// The address of a key's actor on any node, returned by [`Kind::via`]. A message starts the actor if it is not
/// running.
///
/// A node's first message to a key takes two round trips, because the node must look up the pid. Later messages take
/// one. A message waits for up to 30 s while the key moves or its actor starts, and for up to 5 s while no node hosts
/// the key.
pub struct ViaKey<A> {
    kind: Kind<A>,
    key: String,
}

/// The wait of one message. It reads no clock unless there is something to wait for.
#[derive(Default)]
struct Wait(Option<Waiting>);

struct Waiting {
    began: Instant,
    /// When a node was last known to have the key.
    owned_at: Instant,
    pause: Duration,
}

impl<A: Remote> ViaKey<A> {
    pub(crate) const fn new(kind: Kind<A>, key: String) -> Self {
        Self { kind, key }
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
        let mut wait = Wait::default();
        loop {
            let pid = self.find(&mut wait).await?;
            match call(&pid).await {
                Err(CallError::NoProc) => self.pause(&mut wait, true).await?,
                answer => return Ok(answer?),
            }
        }
    }

    /// Sends a cast to the actor. Casts that are awaited one after another arrive in that order, even if the actor
    /// moves.
    ///
    /// A cast in flight is lost if the actor crashes or stops itself, or if its node is lost.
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
        let mut wait = Wait::default();
        loop {
            let pid = self.find(&mut wait).await?;
            match cast(&pid) {
                Err(CastError::NoProc) => self.pause(&mut wait, true).await?,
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
        self.find(&mut Wait::default()).await
    }

    pub(crate) async fn set_kept(&self, keeps: bool) -> Result<(), KeyedError> {
        consume_budget().await;
        let mut wait = Wait::default();
        loop {
            match self.routes()?.way(A::NAME, &self.key, false)? {
                Way::Ask(question) => {
                    let answer = self.host(&question).keep(self.key.clone(), keeps).await;
                    if self.take(answer, &question, &mut wait).await?.is_some() {
                        return Ok(());
                    }
                }
                Way::None => self.pause(&mut wait, false).await?,
                Way::Later | Way::Known(_) => self.pause(&mut wait, true).await?,
            }
        }
    }

    async fn find(&self, wait: &mut Wait) -> Result<Pid<A>, KeyedError> {
        consume_budget().await;
        let routes = self.routes()?;
        loop {
            // After a pause, the pid that is known has failed.
            match routes.way(A::NAME, &self.key, wait.0.is_none())? {
                Way::Known(pid) => return Ok(self.node().pid(&pid)),
                Way::Ask(question) => {
                    // Boxed: the future of a call to a known pid stays small.
                    if let Some(pid) = Box::pin(self.ask(routes, question, wait)).await? {
                        return Ok(pid);
                    }
                }
                Way::None => self.pause(wait, false).await?,
                Way::Later => self.pause(wait, true).await?,
            }
        }
    }

    /// Asks a host for the pid; `None` if the way has to be looked up again.
    async fn ask(
        &self,
        routes: &Routes,
        question: Question,
        wait: &mut Wait,
    ) -> Result<Option<Pid<A>>, KeyedError> {
        let asked_at = Instant::now();
        let answer = self.host(&question).find(self.key.clone()).await;
        let Some(found) = self.take(answer, &question, wait).await? else { return Ok(None) };
        let pid = question.host.sibling(found.serial);
        let until = asked_at + Duration::from_millis(found.lease_ms.into());
        // The lease of an actor that took long to start is over: asked again, the host answers at once.
        if Instant::now() < until && routes.learn(&question, &self.key, &pid, until) {
            return Ok(Some(self.node().pid(&pid)));
        }
        self.pause(wait, true).await.map(|()| None)
    }

    /// Takes the answer of a host; `None`, after a pause, if it is to be asked again.
    async fn take<T>(
        &self,
        answer: Result<Result<T, Refusal>, CallError>,
        question: &Question,
        wait: &mut Wait,
    ) -> Result<Option<T>, KeyedError> {
        let is_owned = match answer {
            Ok(Ok(answer)) => return Ok(Some(answer)),
            Ok(Err(Refusal::Full)) => return Err(KeyedError::Full(question.host.node().clone())),
            Ok(Err(Refusal::Start(why))) => return Err(KeyedError::Start(why.into_error())),
            Ok(Err(Refusal::Unconfirmed)) => return Err(KeyedError::Unconfirmed),
            Err(CallError::BadMessage(why)) => return Err(KeyedError::Mismatch(why)),
            Err(CallError::NoConnection(_)) => false,
            Ok(Err(Refusal::Later)) | Err(_) => true,
        };
        self.pause(wait, is_owned).await.map(|()| None)
    }

    /// Waits a little, unless the message has waited long enough.
    async fn pause(&self, wait: &mut Wait, is_owned: bool) -> Result<(), KeyedError> {
        let now = Instant::now();
        let waiting = wait.0.get_or_insert(Waiting { began: now, owned_at: now, pause: LOOK_MIN });
        if is_owned {
            waiting.owned_at = now;
        }
        if now >= (waiting.owned_at + OWNER_WAIT_MAX).min(waiting.began + MOVE_WAIT_MAX) {
            return Err(KeyedError::Unavailable(self.kind.shared.name.clone()));
        }
        let pause = waiting.pause;
        waiting.pause = LOOK_MAX.min(2 * pause);
        Box::pin(sleep(pause)).await;
        Ok(())
    }

    fn routes(&self) -> Result<&Routes, KeyedError> {
        Key::check(&self.key)?;
        self.kind.shared.routes.as_deref().ok_or(KeyedError::BadKind)
    }

    fn host(&self, question: &Question) -> Pid<Host> {
        self.node().pid(&question.host)
    }

    fn node(&self) -> &Node {
        &self.kind.shared.node
    }
}

/// Asks the host of a key once for its actor, which is started if necessary. `actor` is the wire name of the actor's type.
#[must_use]
pub fn find_once(
    node: &Node,
    kind: &str,
    actor: &str,
    key: &str,
) -> BoxFuture<'static, Option<AnyPid>> {
    let routes = kind_of(kind).map(|kind| service::of(node).effects().routes(&kind));
    let Some(Ok(Way::Ask(question))) = routes.map(|routes| routes.way(actor, key, false)) else {
        return Box::pin(std::future::ready(None));
    };
    let answer = node.pid::<Host>(&question.host).find(key.to_owned());
    Box::pin(async move { Some(question.host.sibling(answer.await.ok()?.ok()?.serial)) })
}

impl<A> Clone for ViaKey<A> {
    fn clone(&self) -> Self {
        Self { kind: self.kind.clone(), key: self.key.clone() }
    }
}

impl<A> fmt::Debug for ViaKey<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ViaKey").field(&self.kind.shared.name).field(&self.key).finish()
    }
}
