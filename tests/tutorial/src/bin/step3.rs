//! Step 3 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step3/main.rs"));
