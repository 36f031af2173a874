//! Ten questions that an operator asks during an incident. Each fault is injected into one of three processes, and must
//! be found on the page of another within two clicks.

use crate::browser::Browser;
use crate::shop::Shop;
use crate::until;

/// Runs a test on three shops, once the page of the first is open and shows a healthy cluster.
fn asked(test: impl FnOnce(&Browser, [Shop; 3])) {
    let shops = Shop::three();
    let Some(browser) = Browser::open(&shops[0].url) else { return };
    browser.shows("#summary", &["Connected and healthy", "3\nnodes"]);
    test(&browser, shops);
}

#[test]
fn which_mailbox_is_longest_and_which_message_oldest() {
    asked(|page, [_a, b, _c]| {
        b.ok("make backlog 5000");
        page.click("shop.prices on shop@b is falling behind");
        let pid = b.ok("whereis prices");
        page.shows("#actors tbody tr", &[pid.as_str().unwrap(), "shop.prices", "4,"]);
        page.shows("#actors td.warn[data-key=oldest]", &[" s"]);
        page.picture("actors");
    });
}

#[test]
fn who_is_stuck() {
    asked(|page, [_a, _b, c]| {
        c.ok("cast prices work 600000");
        page.click("shop.prices on shop@c has been stuck on one message");
        page.shows("#actors tbody tr", &[c.ok("whereis prices").as_str().unwrap()]);
        page.shows("#actors td.warn[data-key=busy]", &[" s"]);
    });
}

#[test]
fn who_restarts_again_and_again_and_why() {
    asked(|page, [_a, b, _c]| {
        (0..4).for_each(|_| b.fail_prices("no rate for CHF"));
        page.shows("#findings", &["Error: no rate for CHF"]);
        page.click("prices on shop@b has failed 4 times");
        page.shows(
            "#tree tr:has(td.warn[data-key=restarts])",
            &["prices", "\t4\t", "no rate for CHF"],
        );
        page.shows("#tree", &["12 × worst: cart-"]);
        page.picture("supervision");
    });
}

// promise: observer.blocked: The page can show a node whose program blocks all its threads, including the node that
// serves the page.
#[test]
fn which_node_lags_even_if_it_is_the_one_that_serves_the_page() {
    asked(|page, [a, b, _c]| {
        // On a busy machine, any node may lag for a moment.
        let blames = |texts: &[&str], well: &str| {
            until(|| page.shows("#findings", texts), |seen| !seen.contains(well))
        };
        b.ok("make block 600000");
        blames(&["shop@b lags by", " s\n"], "shop@a");
        a.ok("make block 600000");
        blames(&["shop@a lags by", "shop@b lags by"], "shop@c");
    });
}

#[test]
fn what_fills_the_memory() {
    asked(|page, [_a, b, _c]| {
        b.ok("make cache 2000");
        page.click("Memory");
        page.shows("#largest tbody tr", &["photos", "Caches", "shop@b", "2,000 entries", "19 MiB"]);
        page.shows("#memory tbody tr", &["shop@b", "19 MiB"]);
        page.picture("memory");
    });
}

#[test]
fn why_did_the_node_leave() {
    asked(|page, [a, _b, c]| {
        drop(c);
        // A later crash loop does not hide why the node left.
        a.ok(&["cast prices fail again; sleep 5"; 60]
            .join("; ")
            .replace("cast prices fail again", "await 9000 cast prices fail again == true"));
        page.shows("#findings", &["shop@a, shop@b say Closed", "a process is killed"]);
        page.shows("#summary", &["Degraded: 1 of 3 nodes"]);
        page.click("shop@c has been gone since");
        page.shows("#events tbody tr", &["Closed", "shop@c"]);
        page.picture("events");
    });
}

#[test]
fn who_holds_this_name() {
    asked(|page, [a, _b, _c]| {
        page.search("head");
        let pid = a.ok("whereis head");
        page.shows("#names tbody tr", &["head", pid.as_str().unwrap(), "all nodes"]);
        page.click(pid.as_str().unwrap());
        page.shows("#actors tbody", &["shop.clerk"]);
        page.click("Groups");
        page.shows("#groups", &["clerks\tdefault\t3\t3"]);
        page.picture("names");
    });
}

#[test]
fn where_are_messages_lost() {
    asked(|page, [_a, _b, c]| {
        c.ok("make drops");
        page.shows("#findings", &["found a full mailbox"]);
        page.click("not handled on shop@c: shop.ticker");
        page.shows("#dropping tbody tr", &["shop.ticker", "<shop@c."]);
        page.picture("losses");
    });
}

#[test]
fn which_session_is_backed_up() {
    asked(|page, [_a, b, _c]| {
        b.ok("make flood shop@c");
        page.shows("#findings", &["1 actor with a full mailbox"]);
        page.click("The session from shop@b to shop@c is backed up");
        page.shows("#sessions tbody tr:has(td.warn[data-key=paused])", &["shop@b\tshop@c"]);
        page.picture("sessions");
    });
}

#[test]
fn is_the_cluster_whole() {
    asked(|page, [_a, b, _c]| {
        b.ok("make cut shop@c");
        page.shows("#summary", &["Degraded"]);
        page.shows(
            "#findings",
            &["shop@b and shop@c have had no session", "shop@b says Disconnected", "shop@c says "],
        );
        assert_eq!(page.run("return document.querySelectorAll('.ring line.bad').length"), 1);
    });
}
