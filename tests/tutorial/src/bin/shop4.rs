//! Step 4 of the shop.

include!(concat!(env!("OUT_DIR"), "/shop/step4/main.rs"));
