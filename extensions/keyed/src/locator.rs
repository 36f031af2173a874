//! Finds the instance of a key for the routers of the runtime, by asking the host of its shard.
//!
//! The host's method `open` answers as soon as the instance has a mailbox, so no cast waits for an `init`. With
//! `is_started` it waits for the start, which serves `Ref::pid`, calls from `terminate`, and the methods of `via` that
//! report a failed start.
//!
//! A host that has reached `max_actors` refuses a new key with `Full`, unless the key has a backlog, whose casts were
//! already accepted. After a refusal, a router asks again once a second. When it has been refused for 30 s, with no gap of
//! 10 s or more, all its queued casts become dead letters. The age of the casts is not enough for that, because an instance
//! that fails to start returns them, and they are queued anew.
//!
//! Casts to an id that no resident has become dead letters at the first refusal.

use std::sync::Arc;
use std::time::Duration;

use starlings_registry::Key;
use starlings_runtime::internal::hosting::{
    HostRequest, Location, Locator, Need, RelayedCall, Retry,
};
use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{BoxFuture, CallError, Node, Pid, RefError};
use tokio::time::{Instant, timeout};

use crate::error::KeyedError;
use crate::host::{Found, Host, HostMessage, HostMethods as _, Opened};
use crate::proto::{Refusal, kind_of};
use crate::routes::{OpenShard, Owner, Routes, Version};
use crate::service;

#[derive(Debug, Clone)]
pub(crate) struct KeyLocator {
    node: Node,
    /// The wire name of the actor type that senders expect.
    actor: &'static str,
    /// `None` if the name of the kind is invalid.
    routes: Option<Arc<Routes>>,
}

/// A host's answer to a request.
pub(crate) type Answer<T> = Result<Result<T, Refusal>, CallError>;

/// An answer, with the state of the shard when the request was sent.
pub(crate) struct Answered<T> {
    pub(crate) value: T,
    shard: OpenShard,
}

impl KeyLocator {
    pub(crate) fn new(node: &Node, kind: &str, actor: &'static str) -> Self {
        let routes = kind_of(kind).map(|kind| service::of(node).effects().routes(&kind));
        Self { node: node.clone(), actor, routes }
    }

    pub(crate) const fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) fn check_key(&self, key: &str) -> Result<(), KeyedError> {
        Key::check(key)?;
        self.routes.as_ref().map(drop).ok_or(KeyedError::BadKind)
    }

    /// Sends a request to the host of a key until it is answered. Waits without a time limit while the shard is not open.
    pub(crate) async fn ask<T, F: IntoFuture<Output = Answer<T>>>(
        &self,
        key: &str,
        request: impl Fn(&Pid<Host>) -> F,
    ) -> Result<Answered<T>, RefError> {
        let routes = self.routes()?;
        let mut retry = Retry::default();
        loop {
            // After a pause, the routes still lead to shards that other hosts have taken over.
            self.node.until_in_step().await;
            let changed = routes.next_change(key);
            let Owner::Open(shard) = routes.owner(self.actor, key)? else {
                changed.await;
                continue;
            };
            let host = self.node.pid(&shard.host);
            match request(&host).await {
                Ok(Ok(value)) => return Ok(Answered { value, shard }),
                Ok(Err(Refusal::Full)) => return Err(RefError::Full(shard.host.node().clone())),
                Ok(Err(Refusal::Start(why))) => return Err(RefError::Start(why.into_error())),
                Err(CallError::BadMessage(why)) => return Err(RefError::Mismatch(why)),
                Ok(Err(Refusal::Later | Refusal::Unconfirmed)) | Err(_) => {
                    retry.wait(changed).await;
                }
            }
        }
    }

    /// Completes when no node has had the shard of a key for this long.
    pub(crate) async fn is_unowned_for(&self, key: &str, time: Duration) {
        let Ok(routes) = self.routes() else { return };
        let until_owned = async |is_wanted: bool| loop {
            let changed = routes.next_change(key);
            if matches!(routes.owner(self.actor, key), Ok(Owner::None)) != is_wanted {
                return;
            }
            changed.await;
        };
        loop {
            until_owned(false).await;
            if timeout(time, until_owned(true)).await.is_err() {
                return;
            }
        }
    }

    async fn find(&self, key: &str, need: Need) -> Result<Location, RefError> {
        let routes = self.routes()?;
        let mut retry = Retry::default();
        let has_started = need == Need::Started;
        let request = |host: &Pid<Host>| host.open(key.to_owned(), has_started);
        loop {
            let Answered { value, shard } = self.ask(key, request).await?;
            let Opened { found: Found { serial, lease_ms }, on } = value;
            let instance = on.as_ref().unwrap_or_else(|| shard.host.instance());
            let pid = self.node.pid_on(instance, serial);
            let lease = Duration::from_millis(lease_ms.into());
            // An earlier host may be out of this node's reach, and its instance exits soon.
            if pid.is_local()
                || pid.instance() == shard.host.instance()
                || self.node.connected_instance(pid.node()).as_ref() == Some(pid.instance())
            {
                let until = Some(Instant::now() + lease);
                return Ok(Location { pid, has_started, version: shard.version.0, until });
            }
            retry.wait(routes.next_change(key)).await;
        }
    }

    fn routes(&self) -> Result<&Routes, RefError> {
        self.routes.as_deref().ok_or_else(|| RefError::BadAddress(KeyedError::BadKind.to_string()))
    }
}

impl Locator for KeyLocator {
    fn check(&self, key: &str) -> Result<(), RefError> {
        self.check_key(key).map_err(|error| RefError::BadAddress(error.to_string()))
    }

    fn for_any_type(&self) -> Option<Arc<dyn Locator>> {
        Some(Arc::new(Self { actor: "", ..self.clone() }))
    }

    fn check_type(&self, actor: &str) -> Result<(), String> {
        self.routes.as_ref().map_or(Ok(()), |routes| routes.check_type(actor))
    }

    fn locate<'a>(&'a self, key: &'a str, need: Need) -> BoxFuture<'a, Result<Location, RefError>> {
        Box::pin(self.find(key, need))
    }

    fn relay(&self, key: &str, call: &dyn Fn() -> Option<RelayedCall>) -> Option<HostRequest> {
        let Ok(Owner::Open(shard)) = self.routes.as_ref()?.owner(self.actor, key) else {
            return None;
        };
        let host = self.node.pid::<Host>(&shard.host);
        if host.any().is_local() {
            return None;
        }
        let key = key.to_owned();
        let call = call()?;
        HostRequest::new(&host, |reply| HostMessage::Relay { key, call, reply })
    }

    fn is_current(&self, _: &str, location: &Location) -> bool {
        self.routes.as_ref().is_some_and(|routes| routes.is_current(Version(location.version)))
            && location.until.is_none_or(|until| Instant::now() < until)
    }

    fn changed<'a>(&'a self, key: &'a str) -> BoxFuture<'a, ()> {
        match &self.routes {
            Some(routes) => Box::pin(routes.next_change(key)),
            None => Box::pin(std::future::pending()),
        }
    }

    fn means_absent(&self, error: &RefError) -> bool {
        error.is_no_resident()
    }

    fn has_candidates(&self, _: &str) -> bool {
        self.routes.as_ref().is_some_and(|routes| routes.is_declared())
    }
}
