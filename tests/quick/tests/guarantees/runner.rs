//! The services of the runner in a simulated world.

mod shop;
mod simulated;
