//! Delivery to keyed actors and cluster singletons, in virtual time.
//!
//! `worker` is the actor of all these tests, and `cluster` starts their nodes.

mod bad_input;
mod cluster;
mod conflicts;
mod crash_series;
mod dead_letters;
mod drains;
mod evacuation;
mod exits;
mod first_calls;
mod kept;
mod kept_queue;
mod moves;
mod mutual;
mod on_node;
mod overload;
mod passivation;
mod persisted;
mod pools;
mod refs;
mod setbacks;
mod skew;
mod starts;
mod worker;
