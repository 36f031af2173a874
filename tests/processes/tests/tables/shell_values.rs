//! Values with named fields, as the shell shows and changes them.

use serde::{Deserialize, Serialize};
use serde_json::json;
use starlings::prelude::*;
use starlings_fixtures::DEADLINE;

use crate::shell::{COOKIE, Shell};

#[derive(Serialize, Deserialize)]
enum Status {
    Open,
    Paid,
}

#[derive(Serialize, Deserialize)]
struct Order {
    status: Status,
    cents: u32,
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shell_shows_a_cached_value_with_names_and_keeps_its_type() {
    let mut shell = Shell::start("shell@localhost");
    let builder = Node::builder("service@localhost").cookie(COOKIE);
    let node = builder.keep_connected("shell@localhost", &shell.address).start().await.unwrap();
    let cache = node.open_cache("c").await.unwrap();
    cache.put("order", &Order { status: Status::Paid, cents: 5 }).unwrap();
    cache.put("limit", &7_u32).unwrap();
    shell.ok("cache open c");
    shell.until("cache get c order", &json!({"status": "Paid", "cents": 5}));
    shell.until("cache get c limit", &json!(7));
    assert_eq!(shell.refused("cache put c order 1"), "BadValue");
    assert_eq!(shell.refused("cache put c limit true"), "BadValue");
    shell.ok("cache put c limit 8");
    starlings::until(DEADLINE, async || cache.get("limit") == Ok(Some(8_u32))).await.unwrap();
}
