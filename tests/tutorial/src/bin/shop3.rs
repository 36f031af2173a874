//! Step 3 of the shop.

include!(concat!(env!("OUT_DIR"), "/shop/step3/main.rs"));
