//! A durable actor names the fields that it has removed for good.

use serde::{Deserialize, Serialize};
use starlings::prelude::*;
use starlings::tables::durable::Durable;

#[derive(Default, Serialize, Deserialize)]
struct Customer {
    visits: u64,
}

#[actor(name = "shop.customer", durable = true, removed_fields("fax", "address.county"))]
impl Customer {
    #[cast]
    fn visit(&mut self) {
        self.visits += 1;
    }
}

fn main() {
    assert_eq!(<Customer as Durable>::REMOVED_FIELDS, ["fax", "address.county"]);
}
