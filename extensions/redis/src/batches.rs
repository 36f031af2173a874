//! Writes of saved state that ask for their own durability, on a server that has `WAITAOF`.
//!
//! `WAITAOF` blocks its connection until the writes are synced. So the writes have a connection of their own, and those that are waiting
//! go in one pipeline with one `WAITAOF` at its end, which costs one round trip and one sync for all of them.
//!
//! The price is that a write can wait one round trip for the pipeline in flight; a second pipeline made the batches
//! smaller, and cost up to half of the throughput. Redis 7.2 gets no `WAITAOF`, because a quiet server answers it only
//! at its next timer tick: a save took 93 ms instead of 4 ms on 7.2.11.

use std::sync::Arc;

use parking_lot::Mutex;
use redis::{Cmd, FromRedisValue, RedisResult, Script, ToRedisArgs, Value};
use starlings_tables::store::DatabaseError;
use tokio::sync::{Semaphore, oneshot};

use crate::link::Link;
use crate::server::Need;

/// How long the server waits for the sync, in milliseconds. It is below the link's time limit.
const SYNC_TIMEOUT_MS: u32 = 4000;

type Caller = oneshot::Sender<Result<Value, DatabaseError>>;

pub(crate) struct Batches {
    link: Arc<Link>,
    script: Script,
    waiting: Mutex<Vec<(Cmd, Caller)>>,
    /// One pipeline is in flight. More would make the batches smaller, and each needs a sync of its own.
    sending: Semaphore,
}

impl Batches {
    pub(crate) fn new(link: Arc<Link>, script: Script) -> Self {
        Self { link, script, waiting: Mutex::default(), sending: Semaphore::new(1) }
    }

    /// Runs the script, and returns once its changes are on the disk.
    pub(crate) async fn write<T: FromRedisValue>(
        self: &Arc<Self>,
        arguments: impl ToRedisArgs,
    ) -> Result<T, DatabaseError> {
        let (caller, answer) = oneshot::channel();
        let mut command = redis::cmd("EVALSHA");
        command.arg((self.script.get_hash(), 0, arguments));
        self.waiting.lock().push((command, caller));
        // In a task, so that a caller that stops polling delays no other.
        tokio::spawn(Arc::clone(self).send_waiting());
        let lost = |why: String| DatabaseError::Unanswered(format!("{}: {why}", self.link.name()));
        let value =
            answer.await.map_err(|_| lost("the tokio runtime is shutting down".into()))??;
        redis::from_redis_value(value).map_err(|error| lost(error.to_string()))
    }

    async fn send_waiting(self: Arc<Self>) {
        let _sending = self.sending.acquire().await;
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let (commands, callers): (Vec<_>, Vec<_>) =
            waiting.into_iter().filter(|it| !it.1.is_closed()).unzip();
        if !callers.is_empty() {
            let answers =
                self.send(commands).await.unwrap_or_else(|it| vec![Err(it); callers.len()]);
            callers.into_iter().zip(answers).for_each(|(caller, answer)| drop(caller.send(answer)));
        }
    }

    async fn send(
        &self,
        commands: Vec<Cmd>,
    ) -> Result<Vec<Result<Value, DatabaseError>>, DatabaseError> {
        let connected = self.link.checked(Need::Durability).await?;
        let mut pipeline = redis::pipe();
        // The server may have forgotten the script, and loading it again costs little beside a sync.
        pipeline.ignore_errors().load_script(&self.script).ignore();
        for command in commands {
            pipeline.add_command(command);
        }
        pipeline.cmd("WAITAOF").arg((1, 0, SYNC_TIMEOUT_MS));
        let mut connection = connected.connection.clone();
        let mut answers: Vec<RedisResult<Value>> =
            self.link.answer(&connected, pipeline.query_async(&mut connection)).await?;
        let is_synced = matches!(answers.pop(), Some(Ok(Value::Array(it))) if it.first() == Some(&Value::Int(1)));
        let outcome = |answer: RedisResult<Value>| match answer {
            Err(error) => Err(self.link.refusal(&error)),
            Ok(value) if is_synced => Ok(value),
            Ok(_) => Err(DatabaseError::Unanswered(format!(
                "{} has not synced a write to its append-only file: it may be rewriting the file, or lack `appendfsync always`",
                self.link.name()
            ))),
        };
        Ok(answers.into_iter().map(outcome).collect())
    }
}
