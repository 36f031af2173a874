//! The invariants that simulated runs are checked against, one in each file.
//!
//! | property | source | file |
//! |---|---|---|
//! | connected nodes see the union of their live facts | promise `group.agree`; pg, "strong eventual" | `agreement` |
//! | dead or disconnected actors are not visible, and do not reappear | decisions, D9; `pg_SUITE` netsplits | `no_resurrection` |
//! | a name has one owner, on which all nodes agree | promise `name.owner`; `global_SUITE` partitions | `one_owner` |
//! | the loser of a name conflict is notified once | promise `name.conflict`; horde `registry_test` | `conflict_once` |
//! | replaying events yields the view, with no gap or duplicate | promise `group.monitor`; `pg:monitor/2` | `monitor_replay` |
//! | a node reads its own writes | promise `group.local` | `own_writes` |

pub(super) mod agreement;
pub(super) mod conflict_once;
pub(super) mod monitor_replay;
pub(super) mod newest_wins;
pub(super) mod no_resurrection;
pub(super) mod one_owner;
pub(super) mod own_writes;
