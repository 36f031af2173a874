//! Communication with other nodes: the port to a transport, sending, receiving, and the wire format.

mod admission;
pub(crate) mod answer;
pub(crate) mod batch;
mod cancels;
pub(crate) mod carrier;
pub(crate) mod decoding;
pub(crate) mod envelope;
pub(crate) mod evolving;
pub(crate) mod fingerprint;
pub(crate) mod ingress;
pub(crate) mod interface;
pub(crate) mod invoking;
pub(crate) mod limits;
pub(crate) mod lookup;
pub(crate) mod losses;
mod named;
pub(crate) mod needs;
pub(crate) mod on;
pub(crate) mod pause;
pub(crate) mod peer;
pub(crate) mod round_trip;
pub(crate) mod route;
pub(crate) mod sender;
pub(crate) mod slots;
pub(crate) mod together;
pub(crate) mod travels;
pub(crate) mod wire;
