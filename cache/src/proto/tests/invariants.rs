//! The invariants that simulated runs are checked against, one in each file.
//!
//! | property | source | file |
//! |---|---|---|
//! | all replicas hold the same map and have seen the same operations | promise `cache.converge`; `causal_crdt_test` | `agreement` |
//! | writes are kept until removed, and removed writes do not reappear | promise `cache.kept`; `delta_crdt_ex` #65 | `truth` |
//! | a replica reports truthfully that it is synced, confirmed or safe to close | promises `cache.ready`, `cache.confirm` | `answers` |
//! | each increment counts once, until it is removed | promise `cache.types` | `counters` |
//! | a loaded value is not older than the latest removal | promise `cache.load` | `loads` |
//! | a renewal changes no value, revives no key and loses none | promise `cache.renewal` | `renewals` |
//! | replaying events yields the map; a node reads its own writes | promise `cache.watch`; `delta_subscriber_test` | `events` |

pub(super) mod agreement;
pub(super) mod answers;
pub(super) mod counters;
pub(super) mod events;
pub(super) mod loads;
pub(super) mod renewals;
pub(super) mod truth;
