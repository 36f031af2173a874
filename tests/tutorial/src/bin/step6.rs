//! Step 6 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step6/main.rs"));
