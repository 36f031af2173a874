//! Step 5 of the tutorial.

include!(concat!(env!("OUT_DIR"), "/step5/main.rs"));
