//! Cluster names, singletons and process groups, in virtual time.

mod conflicts;
mod election;
mod exiting_owners;
mod groups;
mod logins;
mod named;
mod names;
mod pauses;
