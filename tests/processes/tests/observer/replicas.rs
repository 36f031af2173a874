//! Process groups and caches on the page, and the tabs that appear with the parts of a node.

use serde_json::json;

use crate::browser::Browser;
use crate::shop::Shop;
use starlings_fixtures::http::send;

const GROUP: &str = "hall <img src=x>";

#[test]
fn the_members_of_a_group_are_paged() {
    let a = Shop::start("shop@a", None);
    let b = Shop::start("shop@b", Some(&a));
    a.ok(&format!("make group {} 60", json!(GROUP)));
    b.ok(&format!("make group {} 10", json!(GROUP)));
    let Some(page) = Browser::open(&a.url) else { return };
    page.click("Groups");
    page.shows("#groups tbody tr", &[GROUP, "default\t70\t2\tall nodes"]);

    page.click(GROUP);
    let first = page.shows("#group", &[GROUP, "members 1 to 50 of 70"]);
    assert!(!first.contains("<shop@b."), "{first}");
    page.click("Next page");
    page.shows("#group", &["members 51 to 70 of 70", ">\tshop@a", ">\tshop@b"]);
    page.picture("members");
    assert_eq!(page.run("return document.images.length"), 0);
    assert_eq!(page.errors(), json!([]));
}

#[test]
fn a_tab_appears_with_its_part_and_shows_a_replica_that_lags() {
    let a = Shop::start("shop@a", None);
    let b = Shop::start("shop@b", Some(&a));
    let Some(page) = Browser::open(&a.url) else { return };
    let tabs = page.shows("#tabs", &["Groups"]);
    for unused in ["Caches", "Keyed", "Durable", "Tables", "Jobs"] {
        assert!(!tabs.contains(unused), "{tabs}");
    }

    a.ok("make cache 5");
    b.ok("make cache 0");
    page.click("Caches");
    page.shows("#caches", &["photos\tshop@a\t5\t49 KiB\t1", "photos\tshop@b\t5\t49 KiB\t1"]);
    page.shows("#lag", &["No replica is behind."]);

    b.process.signal("-STOP");
    a.ok("make cache 20");
    page.shows("#lag", &["photos\tshop@b\t20\tshop@a"]);
    page.picture("caches");
    b.process.signal("-CONT");
    page.shows("#lag", &["No replica is behind."]);
    assert_eq!(page.errors(), json!([]));
}

#[test]
fn a_node_with_a_store_has_the_tabs_of_its_parts() {
    let shop = Shop::with_tables("shop@a");
    shop.ok("make poison closed; make dead_job closed");
    let Some(page) = Browser::open(&shop.url) else { return };
    let tabs = page.shows("#tabs", &["Keyed", "Durable", "Tables", "Jobs"]);
    assert!(!tabs.contains("Caches"), "the caches of the library must not count: {tabs}");
}

#[test]
fn no_report_serves_a_cached_value() {
    let shop = Shop::start("shop@a", None);
    shop.ok("make cache 1");
    let value = shop.ok("cache get photos 0");
    assert_eq!(value, "x".repeat(10_000));

    let fetch = |query: &str| {
        let (host, token) = (shop.observer(), shop.token());
        let head = format!(
            "GET /api/report?{query} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {token}"
        );
        send(host, &head, "").unwrap().2
    };
    let list: serde_json::Value = serde_json::from_str(&fetch("name=none")).unwrap();
    let known = list["answers"][0][1]["known"].as_array().unwrap();
    assert!(known.contains(&json!("caches")), "{list}");
    for name in known.iter().map(|name| name.as_str().unwrap()) {
        for filter in ["", "&filter=photos"] {
            assert!(!fetch(&format!("name={name}{filter}")).contains("xxxx"), "{name}");
        }
    }
}
