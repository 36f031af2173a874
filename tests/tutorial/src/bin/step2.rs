//! Step 2 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step2/main.rs"));
