//! One multiplexed connection, which is opened when it is needed, and dropped when it has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ErrorKind, FromRedisValue, RedisError, RedisResult,
    ScriptInvocation,
};
use starlings_tables::store::DatabaseError;
use tokio::task::JoinError;
use tokio::time::{Instant, timeout};

use crate::server::{Need, Server};

/// How long an operation waits for a connection, and how long for its answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the settings of the server are trusted before they are read again.
const SETTINGS_TIME: Duration = Duration::from_secs(1);

pub(crate) struct Link {
    client: Client,
    name: String,
    current: Mutex<Option<Arc<Connected>>>,
    /// Held while the connection is opened, or its settings are read. The flag is that of [`Server::note_history`].
    turn: tokio::sync::Mutex<bool>,
}

/// A connection never reconnects by itself, so it belongs to one run of one server.
struct Connected {
    connection: MultiplexedConnection,
    server: Server,
    checked_at: Instant,
}

impl Link {
    pub(crate) fn new(client: Client, name: String) -> Self {
        Self { client, name, current: Mutex::default(), turn: tokio::sync::Mutex::default() }
    }

    /// Runs a script, if the server's settings meet the need.
    pub(crate) async fn run<'s, T: FromRedisValue>(
        self: &Arc<Self>,
        need: Need,
        script: impl FnOnce(&Server) -> ScriptInvocation<'s>,
    ) -> Result<T, DatabaseError> {
        let name = &self.name;
        let connected = match self.fresh() {
            Some(connected) => connected,
            // In a task, so that a caller that stops polling does not keep the turn.
            None => {
                let link = Arc::clone(self);
                let late = || {
                    DatabaseError::Unavailable(format!(
                        "cannot connect to {name}: no answer within {TIMEOUT:?}"
                    ))
                };
                let connecting =
                    tokio::spawn(async move { timeout(TIMEOUT, link.connected()).await });
                // rustls panics if the program enables two crypto providers, and installs neither as the default.
                let failed = |error: JoinError| {
                    let why = format!("cannot connect to {name}: {error}");
                    if error.is_panic() {
                        DatabaseError::Misconfigured(why)
                    } else {
                        DatabaseError::Unavailable(why)
                    }
                };
                connecting.await.map_err(failed)?.map_err(|_| late())??
            }
        };
        // After a failover, the same address leads to another server.
        connected.server.check(name, need).inspect_err(|error| {
            if matches!(error, DatabaseError::Unavailable(_)) {
                self.forget(&connected);
            }
        })?;
        let invocation = script(&connected.server);
        let why = match timeout(TIMEOUT, invocation.invoke_async(&mut connected.connection.clone()))
            .await
        {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) if error.code().is_some() => return Err(self.refusal(&error)),
            Ok(Err(error)) => format!("the connection to {name} has failed: {error}"),
            Err(_) => format!("{name} has not answered within {TIMEOUT:?}"),
        };
        self.forget(&connected);
        Err(DatabaseError::Unanswered(why))
    }

    fn forget(&self, connected: &Arc<Connected>) {
        self.current.lock().take_if(|current| Arc::ptr_eq(current, connected));
    }

    fn fresh(&self) -> Option<Arc<Connected>> {
        self.current.lock().clone().filter(|it| it.checked_at.elapsed() < SETTINGS_TIME)
    }

    async fn connected(&self) -> Result<Arc<Connected>, DatabaseError> {
        let mut was_off = self.turn.lock().await;
        if let Some(connected) = self.fresh() {
            return Ok(connected);
        }
        // Taken out, so that a connection that hangs is not used again.
        let earlier = self.current.lock().take();
        let checked = match earlier {
            Some(earlier) => inspect(earlier.connection.clone()).await.ok(),
            None => None,
        };
        let mut connected = match checked {
            Some(connected) => connected,
            None => self.connect().await.map_err(|error| self.refusal(&error))?,
        };
        connected.server.note_history(&mut was_off);
        Ok(Arc::clone(self.current.lock().insert(Arc::new(connected))))
    }

    async fn connect(&self) -> RedisResult<Connected> {
        let config =
            AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        inspect(self.client.get_multiplexed_async_connection_with_config(&config).await?).await
    }

    /// The error of an operation that the server has not carried out.
    fn refusal(&self, error: &RedisError) -> DatabaseError {
        let why = format!("{}: {error}", self.name);
        let is_of_settings =
            matches!(
                error.kind(),
                ErrorKind::AuthenticationFailed | ErrorKind::InvalidClientConfig
            ) || matches!(
                error.code(),
                Some("NOAUTH" | "WRONGPASS" | "NOPERM" | "WRONGTYPE" | "FORMAT")
            ) || ["certificate", "DB index", "unknown command", "ACL", "can't access"]
                .iter()
                .any(|sign| why.contains(sign));
        if is_of_settings {
            DatabaseError::Misconfigured(why)
        } else {
            DatabaseError::Unavailable(why)
        }
    }
}

async fn inspect(mut connection: MultiplexedConnection) -> RedisResult<Connected> {
    let info: String = redis::cmd("INFO").query_async(&mut connection).await?;
    let config =
        redis::cmd("CONFIG").arg("GET").arg("*appendfsync*").query_async(&mut connection).await;
    let config: BTreeMap<String, String> = match config {
        Err(error) if error.code().is_some() => BTreeMap::new(),
        outcome => outcome?,
    };
    let server = Server::parse(&info, &config);
    Ok(Connected { connection, server, checked_at: Instant::now() })
}
