//! Step 2 of the shop.

include!(concat!(env!("OUT_DIR"), "/shop/step2/main.rs"));
