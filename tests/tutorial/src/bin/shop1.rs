//! Step 1 of the shop.

include!(concat!(env!("OUT_DIR"), "/shop/step1/main.rs"));
