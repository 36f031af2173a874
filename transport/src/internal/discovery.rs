//! For discovery, which finds addresses, and serves the port mapper.

pub use crate::arrivals::{Arrivals, Place};
pub use crate::descriptors::descriptors_max;
pub use crate::proto::book::{Book, Keep};
pub use crate::proto::places::Room;
pub use crate::seal::{Seal, TAG_BYTES};
pub use crate::transport::Locate;
