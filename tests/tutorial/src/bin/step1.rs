//! Step 1 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step1/main.rs"));
