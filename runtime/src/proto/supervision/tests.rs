//! Step-by-step tests of the state machine. `model` compares it with OTP's rules on random traces.

mod backoff;
mod election;
mod ending;
mod model;
mod pending;
mod standby;
mod steps;
mod stops;
