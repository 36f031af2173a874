//! The page in a real browser.

use auction::lot::View;
use serde_json::{Value, json};

use crate::browser::Browser;
use crate::client::Client;
use crate::cluster::{Cluster, NODES};
use crate::until;

const MARKUP: &str = "<img src=x onerror=alert(1)>";

struct Tab<'a>(&'a Browser, Value);

impl<'a> Tab<'a> {
    fn sign_up(browser: &'a Browser, address: &str, name: &str) -> Self {
        let tab = Self(browser, browser.post("/window/new", &json!({"type": "tab"})));
        tab.select().go(&format!("http://{address}/"));
        tab.enter("name", name);
        tab.enter("email", "bidder@example.org\n");
        browser.shows("#user", &[name]);
        browser.click("Blue porcelain vase");
        tab
    }

    fn select(&self) -> &Browser {
        self.0.post("/window", &self.1);
        self.0
    }

    fn enter(&self, field: &str, text: &str) {
        let input = format!("input[name={field}]");
        self.select().act(("css selector", &input), "value", &json!({"text": text}));
    }

    fn screenshot(&self, scheme: &str) -> String {
        let size = json!({"width": 600, "height": 500, "deviceScaleFactor": 1, "mobile": false});
        self.select().emulate("setDeviceMetricsOverride", &size);
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.0.emulate("setEmulatedMedia", &features);
        let capture = json!({"cmd": "Page.captureScreenshot", "params": {}});
        let png = self.0.post("/goog/cdp/execute", &capture);
        format!("data:image/png;base64,{}", png["data"].as_str().unwrap())
    }
}

/// Takes the README's screenshot: `STARLINGS_PICTURES=$PWD/docs/pictures cargo test -p auction two_tabs`.
#[test]
fn two_tabs_see_each_other_and_their_bids_while_the_node_of_the_auction_is_killed() {
    let Some(browser) = Browser::open("about:blank") else { return };
    let mut cluster = Cluster::new(None);
    cluster.start();
    // Once the shards are balanced, the auction stays on its node.
    until(|| [0, 1, 2].map(|node| cluster.shards(node)), |all| all.iter().all(|it| *it >= 341.0));
    let seller = Client::sign_up(&cluster.address(0), "seller");
    assert_eq!(seller.open(&cluster.address(0), "vase", "Blue porcelain vase", 600), 200);
    let view: View = seller.get(&cluster.address(0), "/auctions/vase");
    let host = NODES.iter().position(|name| view.node.starts_with(name)).unwrap();

    let ada = Tab::sign_up(&browser, &cluster.address((host + 1) % 3), "Ada");
    let bob = Tab::sign_up(&browser, &cluster.address((host + 2) % 3), "Bob");
    let both_show =
        |selector, texts: &[&str]| [&ada, &bob].map(|tab| tab.select().shows(selector, texts));
    let bid = |tab: &Tab<'_>, name, amount| {
        tab.enter("amount", &format!("{amount}\n"));
        both_show("#bids li", &[name, &format!("€{amount}")]);
    };
    both_show("#watchers", &["Ada", "Bob"]);
    bid(&ada, "Ada", 100);
    bid(&bob, "Bob", 120);
    both_show("#node", &[&view.node]);

    cluster.kill(host);
    bid(&ada, "Ada", 150);
    bid(&bob, "Bob", 175);
    both_show("#bids", &["€100", "€120", "€150", "€175"]);
    both_show("#watchers", &["Ada", "Bob"]);
    assert!(both_show("#node", &["@"]).iter().all(|text| !text.contains(&view.node)));
    let picture = side_by_side([&ada, &bob]);

    let eve = Tab::sign_up(&browser, &cluster.address((host + 1) % 3), MARKUP);
    bid(&eve, MARKUP, 200);
    both_show("#watchers", &[MARKUP]);
    for tab in [&ada, &bob, &eve] {
        assert_eq!(tab.select().run("return document.images.length"), 0);
    }
    // The browser also logs a bid that had to be repeated.
    let errors = browser.errors();
    assert!(errors.as_array().unwrap().iter().all(|it| it["source"] == "network"), "{errors}");

    eve.select().go("about:blank");
    browser.run(&format!("document.write({})", Value::from(picture)));
    browser.picture("auction");
    both_show("#watching", &["2 watching"]);
}

/// Returns a page with screenshots of both tabs.
fn side_by_side(tabs: [&Tab<'_>; 2]) -> String {
    let pictures = tabs.map(|tab| {
        let [dark, light] = ["dark", "light"].map(|scheme| tab.screenshot(scheme));
        let source = format!("<source media='(prefers-color-scheme: dark)' srcset='{dark}'>");
        format!("<picture>{source}<img src='{light}' style='display: block'></picture>")
    });
    let style = "display: flex; justify-content: space-evenly; margin: 0; padding: 20px 0; background: #8a94a3";
    format!("<!doctype html><body style='{style}'>{}", pictures.concat())
}
