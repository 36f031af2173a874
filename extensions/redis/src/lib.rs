//! Redis as the store of a Starlings cluster: saved state, locks, strong names and discovery. It keeps no jobs.
//!
//! ```no_run
//! use starlings::prelude::*;
//! use starlings_redis::Redis;
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let redis = Redis::new("redis://cache.internal/0")?;
//! let builder = Node::builder("shop@h1").listen("10.0.0.1:4040").cookie("a secret");
//! let node = builder.store(redis.clone()).discover_by(redis.discovery("shop")).start().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The manual's page "Postgres and Redis" is the guide. The feature `tls` adds URLs that begin with `rediss://`.

mod discovery;
mod link;
mod scripts;
mod server;
mod store;

use std::fmt;
use std::sync::Arc;

use redis::Client;
use starlings_tables::store::DatabaseError;

pub use discovery::RedisDiscovery;
use link::Link;
use scripts::Scripts;

/// A Redis server, of version 6.2 or later. It is cheap to clone, and clones share their connections.
///
/// Pass it to `store` on the node builder. It uses the keys that begin with `starlings:`, and refuses to work with settings that
/// would break its guarantees:
///
/// | For | The server needs |
/// |---|---|
/// | saved state | `maxmemory-policy noeviction`, `appendonly yes`, `appendfsync always`, and no replicas |
/// | locks and strong names | `maxmemory-policy noeviction`, and no replicas |
/// | discovery | nothing |
///
/// Redis Cluster, Sentinel and Redlock are not supported.
///
/// A node reads the settings every second. Saved state also needs `no-appendfsync-on-rewrite no`. Locks need a server
/// without replicas because a primary that was replaced could keep granting them. The ACL must allow the keys
/// `starlings:*`, Lua scripts and `INFO`, and for saved state also `CONFIG GET`, unless you call
/// [`accept_lost_writes`](Self::accept_lost_writes).
///
/// No lock is granted for 11 s after the first use, because an empty server looks like one that has lost its locks. At
/// `maxmemory`, saves and new locks fail, but held locks stay, and states can still be loaded and removed.
///
/// After `CONFIG SET appendonly yes`, no save is durable until Redis has rewritten its file once. A node notices that
/// only if it has used the server while the setting was off, so stop the nodes until the rewrite has finished.
#[derive(Clone)]
#[doc(alias = "Valkey")]
pub struct Redis {
    inner: Arc<Inner>,
    accepts_lost_writes: bool,
}

struct Inner {
    /// The address and the database, without the user and the password.
    name: String,
    scripts: Scripts,
    link: Arc<Link>,
    /// For the renewals of sessions.
    lease_link: Arc<Link>,
}

impl Redis {
    /// Parses a URL such as `redis://user:password@host:6379/0`. It does not connect yet.
    ///
    /// With the feature `tls`, `rediss://` checks the server's certificate against the system's roots. A program that
    /// enables a second crypto provider of rustls must install one as the default.
    ///
    /// # Errors
    /// `Misconfigured` if the URL is malformed. The error never contains the password.
    pub fn new(url: &str) -> Result<Self, DatabaseError> {
        let invalid = |why: &dyn fmt::Display| {
            DatabaseError::Misconfigured(format!("invalid Redis URL: {why}"))
        };
        let url = url.trim();
        // The part of the password before such a character would be taken for the port or the host.
        let credentials = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@'));
        if credentials.is_some_and(|(credentials, _)| credentials.contains(['/', '?', '#'])) {
            return Err(invalid(
                &"write a `/`, `?` or `#` in the password as `%2F`, `%3F` or `%23`",
            ));
        }
        if !cfg!(feature = "tls") && url.to_lowercase().starts_with("rediss:") {
            return Err(invalid(&"`rediss://` needs the feature `tls` of starlings-redis"));
        }
        let form = "it must have the form `redis://[user:password@]host[:port][/database]`";
        let client = Client::open(url).map_err(|_| invalid(&form))?;
        let info = client.get_connection_info();
        let name = format!("redis://{}/{}", info.addr(), info.redis_settings().db());
        let link = || Arc::new(Link::new(client.clone(), name.clone()));
        let inner = Inner { scripts: Scripts::new(), link: link(), lease_link: link(), name };
        Ok(Self { inner: Arc::new(inner), accepts_lost_writes: false })
    }

    /// Lets saved state be kept on a server that does not sync each write, or that has replicas. A crash or a failover of that
    /// server can then lose saves that were acknowledged. Locks still need a server without replicas.
    #[must_use]
    pub const fn accept_lost_writes(mut self) -> Self {
        self.accepts_lost_writes = true;
        self
    }

    /// Whether no node has used the database yet.
    #[doc(hidden)]
    pub async fn is_new(&self) -> Result<bool, DatabaseError> {
        let script = redis::Script::new("return 1 - redis.call('EXISTS', 'starlings:meta')");
        self.inner.link.run(server::Need::Nothing, |_| script.prepare_invoke()).await
    }

    /// Returns a discovery strategy for `discover_by`, through which the nodes that give the same `cluster` name find each other.
    #[must_use]
    pub fn discovery(&self, cluster: &str) -> RedisDiscovery {
        RedisDiscovery::new(self.clone(), cluster)
    }
}

impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Redis").field(&self.inner.name).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_shown_without_its_password() {
        let redis = Redis::new(" redis://shop:s3cr%40t@cache/2\r\n").unwrap();
        assert_eq!(format!("{redis:?}"), "Redis(\"redis://cache:6379/2\")");
        for url in [
            "",
            "cache:6379",
            "http://:s3cret@cache",
            "redis://:s3cret@cache/first",
            "redis://u:1/s3cret@cache",
        ] {
            let error = Redis::new(url).unwrap_err().to_string();
            assert!(error.starts_with("invalid Redis URL") && !error.contains("s3cret"), "{error}");
        }
    }
}
