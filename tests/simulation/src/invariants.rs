//! The properties that simulated runs are checked against, one a file.
//!
//! | property | source | file |
//! |---|---|---|
//! | connected nodes see the union of their live facts | promise `group.agree`; pg, "strong eventual" | `registry_agreement` |
//! | what is dead or down is not seen, and does not come back | decisions, D9; `pg_SUITE` netsplits | `no_resurrection` |
//! | one owner of a name, the same everywhere | promise `name.owner`; `global_SUITE` partitions | `one_owner` |
//! | a loser learns of its conflict, once | promise `name.conflict`; horde `registry_test` | `conflict_once` |
//! | events play back to the view, without gap or double | promise `group.monitor`; `pg:monitor/2` | `monitor_replay` |
//! | a node reads its own writes | promise `group.local` | `registry_own_writes` |
//! | all replicas hold the same map and have seen the same | promise `cache.converge`; `causal_crdt_test` | `cache_agreement` |
//! | what nobody has removed is kept, and what was removed does not come back | promise `cache.kept`; `delta_crdt_ex` #65 | `cache_truth` |
//! | a replica that says that it is whole, confirmed or gone is so | promises `cache.ready`, `cache.confirm` | `cache_answers` |
//! | what is counted is read or taken, and once | promise `cache.types` | `cache_counters` |
//! | a loaded value is not older than the latest removal | promise `cache.load` | `cache_loads` |
//! | events play back to the map; own writes show at once | promise `cache.watch`; `delta_subscriber_test` | `cache_events` |
//! | a child has one copy on connected nodes, and the shares of slots are even | promises `keyed.one`, `keyed.even` | `one_copy` |
//! | what a child hands on is read by another life | promises `handoff.kept`, `handoff.merged` | `values_kept` |
//! | one log; each answer is true of it; one holder of a lock | promises `table.serial`, `table.once`, `lock.one` | `tables_serial` |

pub mod cache_agreement;
pub mod cache_answers;
pub mod cache_counters;
pub mod cache_events;
pub mod cache_loads;
pub mod cache_truth;
pub mod conflict_once;
pub mod monitor_replay;
pub mod no_resurrection;
pub mod one_copy;
pub mod one_owner;
pub mod registry_agreement;
pub mod registry_own_writes;
pub mod tables_serial;
pub mod values_kept;
