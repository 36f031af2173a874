//! The invariants that simulated runs are checked against, one in each file.
//!
//! | property | source | file |
//! |---|---|---|
//! | connected nodes see the union of their live facts | promise `group.agree`; pg, "strong eventual" | `registry_agreement` |
//! | dead or disconnected actors are not visible, and do not reappear | decisions, D9; `pg_SUITE` netsplits | `no_resurrection` |
//! | a name has one owner, on which all nodes agree | promise `name.owner`; `global_SUITE` partitions | `one_owner` |
//! | the loser of a name conflict is notified once | promise `name.conflict`; horde `registry_test` | `conflict_once` |
//! | replaying events yields the view, with no gap or duplicate | promise `group.monitor`; `pg:monitor/2` | `monitor_replay` |
//! | a node reads its own writes | promise `group.local` | `registry_own_writes` |
//! | all replicas hold the same map and have seen the same operations | promise `cache.converge`; `causal_crdt_test` | `cache_agreement` |
//! | writes are kept until removed, and removed writes do not reappear | promise `cache.kept`; `delta_crdt_ex` #65 | `cache_truth` |
//! | a replica reports truthfully that it is synced, confirmed or safe to close | promises `cache.ready`, `cache.confirm` | `cache_answers` |
//! | each increment counts once, until it is removed | promise `cache.types` | `cache_counters` |
//! | a loaded value is not older than the latest removal | promise `cache.load` | `cache_loads` |
//! | a renewal changes no value, revives no key and loses none | promise `cache.renewal` | `cache_renewals` |
//! | replaying events yields the map; a node reads its own writes | promise `cache.watch`; `delta_subscriber_test` | `cache_events` |
//! | a child has one instance among connected nodes, and shards are balanced | promises `keyed.one`, `keyed.even` | `single_instance` |
//! | handoff state is read by another instance | promises `handoff.kept`, `handoff.merged` | `values_kept` |
//! | all answers match one log; a lock has one holder | promises `table.serial`, `table.once`, `lock.one` | `tables_serial` |

pub mod cache_agreement;
pub mod cache_answers;
pub mod cache_counters;
pub mod cache_events;
pub mod cache_loads;
pub mod cache_renewals;
pub mod cache_truth;
pub mod conflict_once;
pub mod monitor_replay;
pub mod newest_wins;
pub mod no_resurrection;
pub mod one_owner;
pub mod registry_agreement;
pub mod registry_own_writes;
pub mod single_instance;
pub mod tables_serial;
pub mod values_kept;
