//! Step 2 of the shop.

// The reader's project has only the default lints.
#![allow(missing_docs, missing_debug_implementations, unreachable_pub, unused_qualifications)]
#![allow(elided_lifetimes_in_paths, clippy::nursery, clippy::pedantic, clippy::restriction)]

include!(concat!(env!("OUT_DIR"), "/shop/step2/main.rs"));
