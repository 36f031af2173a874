//! The settings of a server, and what they allow.

use std::collections::HashMap;

use starlings_runtime::internal::ordered::OrdMap;
use starlings_tables::store::DatabaseError;

#[derive(Debug)]
pub(crate) struct Server {
    /// Changes with each start.
    pub(crate) run_id: String,
    /// The id of its replication stream, or an empty text if it has no replicas. A backup by `redis-cli --rdb` never gets online, and is none.
    pub(crate) replicating: String,
    /// The id of the stream that it followed until it was promoted.
    pub(crate) promoted_from: String,
    /// Whether a write can ask for its own durability.
    pub(crate) has_waitaof: bool,
    eviction_policy: String,
    is_cluster: bool,
    is_sentinel: bool,
    is_replica: bool,
    /// While it loads its file, a server shows `appendonly` as off.
    is_loading: bool,
    /// Whether its settings sync each write, or `None` if it hides them. `WAITAOF` is no substitute: under `everysec`, some
    /// servers confirm writes that they have not synced (<https://github.com/redis/redis/pull/13793>).
    syncs_writes: Option<bool>,
    append_only: AppendOnly,
    /// Whether the append-only file was switched on while the server was running, and is not complete yet.
    lacks_first_file: bool,
    pub(crate) used_memory_bytes: u64,
    /// The setting `maxmemory`, which is 0 without a limit.
    pub(crate) max_memory_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AppendOnly {
    Off,
    /// A rewrite is scheduled or running. A first rewrite that has failed is scheduled again.
    Rewriting,
    On,
}

/// What an operation needs of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    NoEviction,
    Durability,
}

impl Server {
    /// Takes the output of `INFO`, and the settings about syncing.
    pub(crate) fn parse(info: &str, config: &HashMap<String, String>, has_waitaof: bool) -> Self {
        let fields: OrdMap<_, _> = info.lines().filter_map(|line| line.split_once(':')).collect();
        let field = |name: &str| fields.get(name).copied().unwrap_or_default();
        let pauses_syncing = config.get("no-appendfsync-on-rewrite").is_some_and(|it| it == "yes");
        let is_rewriting =
            field("aof_rewrite_in_progress") == "1" || field("aof_rewrite_scheduled") == "1";
        let has_replicas = fields
            .iter()
            .any(|(name, it)| name.starts_with("slave") && it.contains("state=online"));
        // Version 7.2 answers `WAITAOF` only at its next timer tick, up to 100 ms after the sync.
        let version =
            fields.get("valkey_version").copied().unwrap_or_else(|| field("redis_version"));
        let has_waitaof = has_waitaof && !version.starts_with("7.2.");
        Self {
            run_id: field("run_id").to_owned(),
            eviction_policy: field("maxmemory_policy").to_owned(),
            replicating: if has_replicas { field("master_replid") } else { "" }.to_owned(),
            promoted_from: field("master_replid2").to_owned(),
            has_waitaof,
            is_cluster: field("cluster_enabled") == "1",
            is_sentinel: fields.contains_key("sentinel_masters"),
            is_replica: field("role") == "slave",
            is_loading: field("loading") == "1",
            syncs_writes: match config.get("appendfsync") {
                _ if field("aof_enabled") != "1" => Some(false),
                policy => policy.map(|it| it == "always" && !pauses_syncing),
            },
            append_only: match field("aof_enabled") {
                "1" if is_rewriting => AppendOnly::Rewriting,
                "1" => AppendOnly::On,
                _ => AppendOnly::Off,
            },
            lacks_first_file: false,
            used_memory_bytes: field("used_memory").parse().unwrap_or(0),
            max_memory_bytes: field("maxmemory").parse().unwrap_or(0),
        }
    }

    /// `INFO` does not tell the first rewrite, before which no write is durable, from a later one. So the caller keeps
    /// `was_off` from one reading to the next.
    pub(crate) fn note_history(&mut self, was_off: &mut bool) {
        if !self.is_loading && !self.has_waitaof {
            self.lacks_first_file = *was_off && self.append_only == AppendOnly::Rewriting;
            *was_off = self.lacks_first_file || self.append_only == AppendOnly::Off;
        }
    }

    pub(crate) fn check(&self, name: &str, need: Need) -> Result<(), DatabaseError> {
        const WAIVER: &str = "or add `?accept_lost_writes=true` to the URL";
        let why = match need {
            _ if self.is_replica => {
                return Err(DatabaseError::Unavailable(format!("{name} is a read-only replica")));
            }
            _ if self.is_loading => {
                return Err(DatabaseError::Unavailable(format!("{name} is loading its data")));
            }
            _ if self.is_cluster => "is a Redis Cluster, which is not supported".to_owned(),
            _ if self.is_sentinel => {
                "is a Sentinel, which is not supported: use the address of the server".to_owned()
            }
            Need::Nothing => return Ok(()),
            // The other policies evict only keys that expire, and these keys do not.
            _ if self.eviction_policy.starts_with("allkeys") => {
                format!(
                    "may evict keys: set `maxmemory-policy` to `noeviction` instead of `{}`",
                    self.eviction_policy
                )
            }
            Need::Durability if !self.replicating.is_empty() => {
                format!(
                    "has replicas, and a failover could lose saved state: use a server without replicas, {WAIVER}"
                )
            }
            Need::Durability if self.syncs_writes == Some(false) => {
                format!(
                    "could lose saved state in a crash: set `appendonly yes`, `appendfsync always` and `no-appendfsync-on-rewrite no`, {WAIVER}"
                )
            }
            Need::Durability if self.syncs_writes.is_none() => {
                format!(
                    "does not show whether it syncs each write: allow this user `CONFIG GET`, {WAIVER}"
                )
            }
            Need::Durability if self.lacks_first_file => {
                return Err(DatabaseError::Unavailable(format!(
                    "{name} has not yet written its first append-only file"
                )));
            }
            Need::NoEviction | Need::Durability => return Ok(()),
        };
        Err(DatabaseError::Misconfigured(format!("{name} {why}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first reading of a server that has run `CONFIG SET`.
    fn check(info: &str, policy: Option<&str>, has_waitaof: bool) -> Result<(), DatabaseError> {
        let config = policy.map(|it| ("appendfsync".to_owned(), it.to_owned())).into_iter();
        let info = format!("aof_enabled:1\n{info}");
        let mut server = Server::parse(&info, &config.collect(), has_waitaof);
        server.note_history(&mut true);
        server.check("redis", Need::Durability)
    }

    #[test]
    fn waitaof_does_not_replace_a_sync_of_each_write() {
        assert!(check("", Some("always"), true).is_ok());
        for policy in [Some("everysec"), Some("no"), None] {
            assert!(matches!(check("", policy, true), Err(DatabaseError::Misconfigured(_))));
        }
    }

    #[test]
    fn waitaof_is_not_used_where_it_waits_for_a_timer() {
        let is_used = |info| Server::parse(info, &HashMap::new(), true).has_waitaof;
        assert!(!is_used("redis_version:7.2.11"));
        assert!(is_used("redis_version:7.4.0"));
        assert!(is_used("redis_version:7.2.4\nvalkey_version:8.0.1"));
    }

    #[test]
    fn a_failed_rewrite_delays_saves_only_if_it_is_scheduled_again() {
        let failed = "aof_last_bgrewrite_status:err";
        assert!(check(failed, Some("always"), false).is_ok());
        let outcome = check(&format!("{failed}\naof_rewrite_scheduled:1"), Some("always"), false);
        assert!(matches!(outcome, Err(DatabaseError::Unavailable(_))));
    }
}
