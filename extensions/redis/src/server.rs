//! The settings of a server, and what they allow.

use std::collections::BTreeMap;

use starlings_tables::store::DatabaseError;

#[derive(Debug)]
pub(crate) struct Server {
    /// Changes with each start.
    pub(crate) run_id: String,
    eviction_policy: String,
    is_cluster: bool,
    is_replica: bool,
    /// A backup by `redis-cli --rdb` is listed as a replica too, but never gets online.
    has_replicas: bool,
    /// `None` if the server does not let this user read its configuration.
    syncs_each_write: Option<bool>,
    append_only: AppendOnly,
    /// Whether the append-only file was switched on while the server was running, and is not complete yet.
    lacks_first_file: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AppendOnly {
    Off,
    /// A rewrite is scheduled or running, or has failed.
    Rewriting,
    On,
}

/// What an operation needs of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    NoEviction,
    /// A server that was replaced in a failover could keep granting locks.
    SingleServer,
    Durability,
}

impl Server {
    /// Takes the output of `INFO`, and the settings about syncing.
    pub(crate) fn parse(info: &str, config: &BTreeMap<String, String>) -> Self {
        let fields: BTreeMap<_, _> = info.lines().filter_map(|line| line.split_once(':')).collect();
        let field = |name: &str| fields.get(name).copied().unwrap_or_default();
        let pauses_syncing = config.get("no-appendfsync-on-rewrite").is_some_and(|it| it == "yes");
        let is_rewriting = field("aof_rewrite_in_progress") == "1"
            || field("aof_rewrite_scheduled") == "1"
            || field("aof_last_bgrewrite_status") == "err";
        Self {
            run_id: field("run_id").to_owned(),
            eviction_policy: field("maxmemory_policy").to_owned(),
            is_cluster: field("cluster_enabled") == "1",
            is_replica: field("role") == "slave",
            has_replicas: fields
                .iter()
                .any(|(name, it)| name.starts_with("slave") && it.contains("state=online")),
            syncs_each_write: if field("aof_enabled") == "1" {
                config.get("appendfsync").map(|it| it == "always" && !pauses_syncing)
            } else {
                Some(false)
            },
            append_only: match field("aof_enabled") {
                "1" if is_rewriting => AppendOnly::Rewriting,
                "1" => AppendOnly::On,
                _ => AppendOnly::Off,
            },
            lacks_first_file: false,
        }
    }

    /// `INFO` does not tell the first rewrite, before which no write is durable, from a later one. So the caller keeps
    /// `was_off` from one reading to the next.
    pub(crate) fn note_history(&mut self, was_off: &mut bool) {
        self.lacks_first_file = *was_off && self.append_only == AppendOnly::Rewriting;
        *was_off = self.lacks_first_file || self.append_only == AppendOnly::Off;
    }

    pub(crate) fn check(&self, name: &str, need: Need) -> Result<(), DatabaseError> {
        const WAIVER: &str = "or call `accept_lost_writes`";
        let why = match need {
            _ if self.is_replica => return Err(DatabaseError::Unavailable(format!("{name} is a read-only replica"))),
            _ if self.is_cluster => "is a Redis Cluster, which is not supported".to_owned(),
            Need::Nothing => return Ok(()),
            _ if self.eviction_policy != "noeviction" => {
                format!("may evict keys: set `maxmemory-policy` to `noeviction` instead of `{}`", self.eviction_policy)
            }
            Need::SingleServer if self.has_replicas => {
                "has replicas, and a failover could grant a lock twice: use a server without replicas for locks".to_owned()
            }
            Need::Durability if self.has_replicas => {
                format!("has replicas, and a failover could lose saved state: use a server without replicas, {WAIVER}")
            }
            Need::Durability if self.syncs_each_write == Some(false) => {
                format!("could lose saved state in a crash: set `appendonly yes`, `appendfsync always` and `no-appendfsync-on-rewrite no`, {WAIVER}")
            }
            Need::Durability if self.syncs_each_write.is_none() => {
                format!("does not show whether it syncs each write: allow this user `CONFIG GET`, {WAIVER}")
            }
            Need::Durability if self.lacks_first_file => {
                return Err(DatabaseError::Unavailable(format!("{name} has not yet written its first append-only file")));
            }
            Need::NoEviction | Need::SingleServer | Need::Durability => return Ok(()),
        };
        Err(DatabaseError::Misconfigured(format!("{name} {why}")))
    }
}
