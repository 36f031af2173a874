//! The struct that is sent and stored.

use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
pub struct Order {
    id: u64,
    customer: String,
    status: Status,
    pub lines: Vec<Line>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Status {
    Open,
    Paid { receipt: u64 },
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Line {
    item: String,
    quantity: u32,
    price_cents: u64,
    discount_percent: Option<u8>,
}

impl Order {
    pub fn with_lines(count: u64) -> Self {
        let line = |number| Line {
            item: format!("item-{number}"),
            quantity: 3,
            price_cents: 499 + 37 * number,
            discount_percent: (number % 4 == 0).then_some(10),
        };
        Self {
            id: 80_417,
            customer: "Ada Lovelace".to_owned(),
            status: Status::Paid { receipt: 5_203_981 },
            lines: (0..count).map(line).collect(),
        }
    }
}
