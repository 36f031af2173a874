//! Step 4 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step4/main.rs"));
