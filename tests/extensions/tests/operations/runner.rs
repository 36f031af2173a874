//! The runner: its settings, and its services in a simulated world.

mod access;
mod crashes;
mod labels;
mod manifests;
mod settings;
mod shop;
mod simulated;
mod storeless;
