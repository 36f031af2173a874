//! Step 8 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step8/main.rs"));
