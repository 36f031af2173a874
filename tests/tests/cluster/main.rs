//! Connections, sessions, membership and labels, and messages between nodes, in virtual time.

mod answers;
mod busy_connection;
mod clock_back;
mod conservation;
mod cooperative;
mod deaths;
mod deliveries;
mod discovery;
mod exit_visibility;
mod heartbeats;
mod incomplete;
mod joining;
mod labels;
mod leaving;
mod long_links;
mod mesh;
mod messages;
mod peers;
mod redialling;
mod resources;
mod schemas;
mod sessions;
mod wake_ups;
mod waking;
