//! Keyed actors and residents, and delivery through a `Ref` to them and to singletons, in virtual time.

mod checkpoints;
mod hosting;
mod interfaces;
mod residents;
mod routing;
mod successors;
