//! Keyed actors and residents that own children.

mod passivation;
mod places;
mod steps;
mod units;
