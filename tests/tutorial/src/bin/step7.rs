//! Step 7 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step7/main.rs"));
