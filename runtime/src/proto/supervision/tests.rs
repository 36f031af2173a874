//! Single steps of the decisions. `model` runs them against OTP's rules at random.

mod backoff;
mod departures;
mod ending;
mod model;
mod standby;
mod steps;
mod stops;
mod turns;
