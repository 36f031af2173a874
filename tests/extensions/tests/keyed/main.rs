//! Keyed actors and residents, and delivery through a `Ref` to them and to singletons, in virtual time.

mod busy_connection;
mod checkpoints;
mod deaths;
mod handler_errors;
mod hosted;
mod hosting;
mod interfaces;
mod long_links;
mod owners;
mod residents;
mod routing;
mod successors;
