//! What the page keeps through a reload or a lost connection, and what it says about a message that nobody gets.

use serde_json::json;

use super::enter;
use crate::browser::Browser;
use crate::cluster::Cluster;

fn open() -> Option<(Browser, Cluster)> {
    let browser = Browser::open("about:blank")?;
    let mut cluster = Cluster::new();
    cluster.start();
    browser.go(&format!("http://{}/", cluster.address(0)));
    Some((browser, cluster))
}

fn retype(browser: &Browser, field: &str, text: &str) {
    let input = format!("input[name={field}]");
    browser.act(("css selector", &input), "clear", &json!({}));
    browser.act(("css selector", &input), "value", &json!({"text": text}));
}

#[test]
fn a_reload_keeps_the_room_and_the_match_of_a_user_whose_name_runs_from_right_to_left() {
    let Some((browser, _cluster)) = open() else { return };
    retype(&browser, "user", "علي");
    let logins = browser.run(
        "const [send, button] = [fetch, document.querySelector('#login button')];
        let logins = 0;
        window.fetch = (path, options) => { logins += path === 'sessions'; return send(path, options); };
        button.click();
        button.click();
        return logins",
    );
    assert_eq!(logins, 1);
    browser.shows("#status", &["in hall"]);
    retype(&browser, "room", "attic\n");
    browser.shows("#status", &["in attic"]);

    // The page itself taps and reloads, so that a slow WebDriver cannot miss the match.
    browser.run(
        "const matches = document.getElementById('matches');
        const play = () => matches.textContent.includes(' 1') ? location.reload() : matches.firstChild.click();
        new MutationObserver(play).observe(matches, {childList: true, subtree: true})",
    );
    enter(&browser, "against", "\u{202e}bob");
    browser.shows("#matches", &["علي 1", "(last known)"]);
    browser.shows("#status", &["in attic"]);
    browser.picture("lobby");
    browser.shows("#log", &["Result: علي 1, \u{fffd}bob 0"]);
    assert_eq!(browser.shows("#matches", &[]), "");

    let lefts = browser.run(
        "return [...document.querySelector('#log li').childNodes].map(part => {
            const range = new Range();
            range.selectNode(part);
            return range.getBoundingClientRect().left;
        })",
    );
    assert!(lefts.as_array().unwrap().is_sorted_by_key(serde_json::Value::as_f64), "{lefts}");
}

#[test]
fn a_message_that_is_not_sent_stays_and_a_half_typed_room_is_not_joined() {
    let Some((browser, mut cluster)) = open() else { return };
    let draft = || browser.run("return document.querySelector('input[name=text]').value");
    enter(&browser, "user", "Александра Александровна");
    browser.shows("#status", &["Александра Александровна", "in hall"]);

    retype(&browser, "to", "nobody");
    enter(&browser, "text", "psst");
    let log = browser.shows("#log", &["Not sent, because nobody is not online: psst"]);
    assert!(!log.contains("Sending"), "{log}");
    assert_eq!(draft(), "psst");

    retype(&browser, "to", "");
    retype(&browser, "room", "att");
    cluster.signal(0, "-STOP");
    retype(&browser, "text", "first\n");
    browser.shows("#log", &["Sending: first"]);
    cluster.kill(0);
    browser.shows("#log", &["Possibly not sent: first"]);
    enter(&browser, "text", "second");
    browser.shows("#log", &["Not sent: the page is not connected."]);
    assert_eq!(draft(), "second");

    cluster.start();
    browser.shows("#status", &["in hall"]);
    enter(&browser, "text", "");
    browser.shows("#log li", &["Александровна: second"]);
    browser.picture("lobby-log");
}
