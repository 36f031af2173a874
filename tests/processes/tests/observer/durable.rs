//! The stored messages of durable actors in the shell and on the page.

use serde_json::{Value, json};

use crate::browser::Browser;
use crate::prometheus::value;
use crate::shop::Shop;
use crate::until;
use starlings_fixtures::http::get;

const ERROR: &str = "closed <img src=x>";

/// Starts a shop with a failing message and one whose receiver no node hosts, and returns it with the id of the first.
fn shop_with_messages() -> (Shop, String) {
    let shop = Shop::with_tables("shop@a");
    shop.ok(&format!("make poison {}", json!(ERROR)));
    let listed = until(|| shop.ok("durable list filter closed"), |report| report["total"] == 1);
    (shop, first_id(&listed))
}

fn first_id(report: &Value) -> String {
    report["rows"][0]["id"].as_str().unwrap().to_owned()
}

#[test]
fn the_shell_retries_and_discards_messages_even_without_a_host() {
    let (shop, failing) = shop_with_messages();
    let unhosted = first_id(&shop.ok("durable list filter absent/bob"));
    assert_eq!(shop.ok("durable list sort age limit 1")["total"], 2);

    for id in [failing, unhosted] {
        assert_eq!(shop.ok(&format!("durable retry {id}")), true);
        assert_eq!(shop.ok(&format!("durable discard {id} shop@a")), true);
        assert_eq!(shop.ok(&format!("durable discard {id}")), false);
        assert_eq!(shop.ok(&format!("durable force-discard {id}")), false);
    }
    assert_eq!(shop.ok("durable list")["total"], 0);
    assert!(shop.refused("durable retry 7").contains("16 hexadecimal digits"));
}

#[test]
fn the_shell_frees_idempotency_keys_and_the_gauge_shows_it() {
    let (shop, _) = shop_with_messages();
    let gauge = |name| value(&get(shop.observer(), "/metrics").1, name, "");
    until(|| gauge("starlings_idempotency_keys_bytes"), |bytes| *bytes > 0.0);
    assert_eq!(gauge("starlings_idempotency_keys_limit_bytes"), f64::from(256 << 20));

    assert_eq!(shop.ok("durable forget-keys till 5")["deleted"], 0);
    let answer = shop.ok("durable forget-keys tills 1");
    assert!(answer["deleted"] == 1 && answer["warning"].to_string().contains("runs again"));
    assert_eq!(shop.ok("durable forget-keys tills 5 shop@a")["deleted"], 1);
    until(|| gauge("starlings_idempotency_keys_bytes"), |bytes| *bytes == 0.0);

    for arguments in ["tills", "tills -1", "tills all"] {
        assert!(shop.refused(&format!("durable forget-keys {arguments}")).contains("COUNT"));
    }
}

#[test]
fn the_commands_need_a_node_that_has_a_store() {
    let without_store = Shop::start("shop@b", None);
    for command in ["durable list", "durable retry 0123456789abcdef", "durable forget-keys tills 1"]
    {
        assert!(without_store.refused(command).contains("shop@b has no store"));
    }
}

#[test]
fn the_page_shows_a_failing_message_until_the_shell_discards_it() {
    let (shop, id) = shop_with_messages();
    let Some(page) = Browser::open(&shop.url) else { return };
    page.click("Undelivered on shop@a");
    page.shows("#messages tbody", &[&id, "tills/ann", "tills/bob", "book", ERROR, "absent/bob"]);
    page.picture("durable");

    page.click("tills/bob");
    assert_eq!(shop.ok(&format!("durable discard {id}")), true);
    page.shows("#messages", &["No message matches."]);
    assert_eq!(page.errors(), json!([]));
}
