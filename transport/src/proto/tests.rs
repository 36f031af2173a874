//! Simulations of whole clusters of these machines, under faults that are drawn from a seed.

mod membership;
mod session;
