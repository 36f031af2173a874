//! The page in a real browser.

use auction::local::NODES;
use auction::lot::View;
use serde_json::{Value, json};

use crate::browser::Browser;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::tab::{Tab, all_show, side_by_side};

const MARKUP: &str = "<img src=x onerror=alert(1)>";
const NAMES: [&str; 3] = ["Ada", "Bob", "Cleo"];

/// Takes the README's screenshot: `STARLINGS_PICTURES=$PWD/docs/pictures cargo test --workspace --test processes two_tabs -- --ignored`.
#[test]
#[ignore = "very slow"]
fn two_tabs_see_each_other_and_their_bids_while_the_node_of_the_auction_is_killed() {
    let Some(browser) = Browser::open("about:blank") else { return };
    let mut cluster = Cluster::new(None);
    cluster.start();
    let seller = Client::sign_up(&cluster.address(0), "seller");
    assert_eq!(seller.open(&cluster.address(0), "vase", "Blue porcelain vase", 600), 200);

    // Each node gets a tab, because rebalancing may move the auction to any of them.
    let sign_up = |node| Tab::sign_up(&browser, &cluster.address(node), NAMES[node]);
    let mut tabs: Vec<_> = (0..3).map(sign_up).collect();
    all_show(&tabs, "#watchers", &NAMES);
    for (tab, amount) in tabs.iter().zip([100, 110, 120]) {
        tab.bid(amount, &tabs);
    }

    let view: View = seller.get(&cluster.address(0), "/auctions/vase");
    let host = NODES.iter().position(|name| view.node.starts_with(name)).unwrap();
    cluster.kill(host);
    tabs.remove(host);
    tabs[0].bid(150, &tabs);
    tabs[1].bid(175, &tabs);
    all_show(&tabs, "#bids", &["€100", "€110", "€120", "€150", "€175"]);
    all_show(&tabs, "#auction", &["2 watching"]);
    all_show(&tabs, "#watchers", &[tabs[0].name, tabs[1].name]);
    assert!(!browser.shows("#node", &["@"]).contains(&view.node));
    let picture = side_by_side([&tabs[0], &tabs[1]]);

    let eve = Tab::sign_up(&browser, &cluster.address((host + 1) % 3), MARKUP);
    eve.bid(200, &tabs);
    all_show(&tabs, "#watchers", &[MARKUP]);
    assert_eq!(browser.run("return document.images.length"), 0);
    // The browser also logs a bid that had to be repeated.
    let errors = browser.errors();
    assert!(errors.as_array().unwrap().iter().all(|it| it["source"] == "network"), "{errors}");

    eve.select().go("about:blank");
    browser.run(&format!("document.write({})", Value::from(picture)));
    browser.picture("auction");
    all_show(&tabs, "#watching", &["2 watching"]);

    tabs[0].select().click("Auction house");
    tabs[0].enter("title", MARKUP);
    browser.act(("css selector", "input[name=seconds]"), "clear", &json!({}));
    tabs[0].enter("seconds", "1");
    // The form is submitted twice, and the answer to the first write is lost.
    browser.run(
        "const [send, form] = [fetch, document.getElementById('open')];
        window.fetch = async (path, options) => {
            const response = await send(path, options);
            if (options.method === 'GET') return response;
            window.fetch = send;
            throw new TypeError('lost');
        };
        form.requestSubmit();
        form.requestSubmit();",
    );
    browser.shows("#auction", &[MARKUP, "Closed without a bid"]);
    let lots: Vec<Value> = seller.get(&cluster.address((host + 1) % 3), "/auctions");
    assert_eq!(lots.len(), 2);
}

#[test]
fn a_tab_says_that_it_may_be_out_of_date_while_its_node_is_frozen() {
    let Some(browser) = Browser::open("about:blank") else { return };
    let mut cluster = Cluster::new(None);
    cluster.start();
    let seller = Client::sign_up(&cluster.address(0), "seller");
    assert_eq!(seller.open(&cluster.address(0), "vase", "Blue porcelain vase", 600), 200);
    assert_eq!(seller.open(&cluster.address(0), "wig", "Wig \u{202e}", 600), 400);
    let _tab = Tab::sign_up(&browser, &cluster.address(0), "Ada");
    browser.shows("#watchers", &["Ada"]);

    cluster.signal(0, "-STOP");
    browser.shows("#connection", &["the node does not answer, so this page may be out of date"]);
    cluster.signal(0, "-CONT");
    browser.shows("#connection:empty", &[]);
}
