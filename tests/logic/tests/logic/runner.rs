//! The runner: its settings, and its services in a simulated world.

mod manifests;
mod settings;
mod storeless;
