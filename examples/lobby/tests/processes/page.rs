//! The page in a real browser.

mod reconnecting;

use serde_json::json;

use crate::browser::Browser;
use crate::client::{Client, log_in};
use crate::cluster::Cluster;

const MARKUP: &str = "<img src=x onerror=alert(1)>";

fn enter(browser: &Browser, field: &str, text: &str) {
    let input = format!("input[name={field}]");
    browser.act(("css selector", &input), "value", &json!({"text": format!("{text}\n")}));
}

#[test]
fn a_user_whose_name_is_markup_chats_plays_and_returns_after_a_kill() {
    let Some(browser) = Browser::open("about:blank") else { return };
    let mut cluster = Cluster::new();
    cluster.start();
    browser.go(&format!("http://{}/", cluster.address(0)));
    enter(&browser, "user", MARKUP);
    browser.shows("#status", &[MARKUP, "in hall, on lobby0@localhost"]);
    enter(&browser, "text", "<b>hello</b>");
    browser.shows("#log", &[&format!("{MARKUP}: <b>hello</b>")]);

    let address = cluster.address(1);
    let mut bob = Client::connect(&address, &log_in(&address, "bob")).unwrap();
    bob.send(&json!({"whisper": {"to": MARKUP, "text": "ready?"}}));
    browser.shows("#log", &["bob whispers: ready?"]);

    // The page itself taps when the button appears, so that a slow WebDriver cannot miss the match.
    browser.run("new MutationObserver(() => document.querySelector('#matches button')?.click()).observe(document.getElementById('matches'), {childList: true})");
    enter(&browser, "against", "bob");
    browser.shows("#log", &[&format!("Result: {MARKUP} 1, bob 0")]);
    assert_eq!(browser.run("return document.querySelectorAll('img, b').length"), 0);
    assert_eq!(browser.errors(), json!([]));

    cluster.kill(0);
    browser.shows("#status", &["Reconnecting"]);
    cluster.start();
    browser.shows("#status", &[MARKUP, "in hall"]);

    let _newer = Client::connect(&address, &log_in(&address, MARKUP)).unwrap();
    browser.shows("#status", &["You have logged in elsewhere."]);

    browser.go(&format!("{}&view=names", cluster.observer_url()));
    browser.shows("#main", &[&format!("user/{MARKUP}")]);
    assert_eq!(browser.run("return document.images.length"), 0);
}
