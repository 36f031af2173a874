//! The page says when its data is partial or old, and why it has none.

use std::fs;

use serde_json::{Value, json};
use starlings::nodes::Recovery;
use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings_fixtures::{COOKIE, alone};
use starlings_observer::Observer;

use crate::browser::Browser;
use crate::shop::Shop;
use crate::until;

/// Returns the distinct texts of a column in a card.
fn column(page: &Browser, card: &str, key: &str) -> Value {
    let cells = format!("document.querySelectorAll('{card} td[data-key={key}]')");
    page.run(&format!("return [...new Set([...{cells}].map(cell => cell.textContent))]"))
}

/// Saves the page, and opens the file.
fn open_saved(page: &Browser) {
    page.click("Save as file");
    let files = || fs::read_dir(page.folder.path()).unwrap().map(|entry| entry.unwrap().path());
    let find = || files().find(|file| file.extension().is_some_and(|ending| ending == "html"));
    page.go(&format!("file://{}", until(find, Option::is_some).unwrap().display()));
    page.shows("footer", &["Saved from"]);
}

#[test]
fn reports_that_are_cut_at_different_rows_show_no_disagreement_but_a_real_one_shows() {
    let [a, b, c] = Shop::three();
    a.ok("make users ann 200");
    b.ok("make users bob 200");
    c.ok("make users cy 200");
    let Some(page) = Browser::open(&a.url) else { return };
    for (tab, card) in [("Names", "#names"), ("Groups", "#groups")] {
        page.click(tab);
        page.shows(card, &["only the first 500 rows"]);
        until(|| column(&page, card, "seen"), |seen| *seen == json!(["all nodes"]));
    }
    page.picture("cut");

    c.ok("make cut shop@b");
    page.click("Names");
    page.search("cy199");
    page.shows("#names tbody", &["cy199", "shop@a, shop@c"]);
    assert_eq!(page.errors(), json!([]));
}

#[test]
fn a_search_ignores_case_and_finds_nodes_and_their_actors() {
    let [a, b, _c] = Shop::three();
    b.ok("make users bob 1");
    let Some(page) = Browser::open(&a.url) else { return };
    for text in ["Bob", "SHOP@B"] {
        page.search(text);
        page.shows("main .chips", &[text]);
        page.shows("#names tbody tr", &["bob0", "all nodes"]);
        page.shows("#actors tbody", &["<shop@b.", "bob0"]);
    }
    page.shows("#found", &["shop@b"]);
    page.picture("search");

    // Every pid contains this word.
    page.search("shop");
    page.shows("#found", &["shop@a", "shop@b", "shop@c"]);
    assert!(!page.shows("#names", &[]).contains("bob0"));
}

#[test]
#[ignore = "very slow"]
fn a_saved_file_finds_the_rows_that_it_has_and_says_that_it_lacks_others() {
    let [a, b, _c] = Shop::three();
    a.ok("make users ann 130");
    b.ok("make users bob 600");
    let Some(page) = Browser::open(&a.url) else { return };
    page.shows("#summary", &["3\nnodes"]);
    open_saved(&page);

    page.click("Actors");
    page.search("Ann129");
    page.shows("#actors tbody", &["ann129"]);
    page.search("nobody");
    let card = page.shows("#actors", &["Nothing among", "This file has only the first 500 rows"]);
    assert!(card.contains("from shop@b") && !card.contains("No actor matches"), "{card}");
    page.picture("saved");
    assert_eq!(page.errors(), json!([]));
}

#[test]
fn the_jobs_of_a_saved_file_can_be_narrowed() {
    let shop = Shop::with_tables("shop@a");
    shop.ok("make dead_job Closed");
    until(|| shop.ok("report dead_jobs"), |report| report["total"] == 1);
    let Some(page) = Browser::open(&shop.url) else { return };
    page.click("Jobs");
    let check = || {
        for (text, state) in [("closed", "dead"), ("state=waiting", "waiting")] {
            page.search(text);
            until(|| column(&page, "#list", "state"), |states| *states == json!([state]));
        }
    };
    check();
    open_saved(&page);
    page.click("Jobs");
    check();
}

#[test]
#[ignore = "very slow"]
fn the_page_says_that_it_pauses_for_a_selection_or_waits_for_its_observer() {
    let shop = Shop::start("shop@a", None);
    let Some(page) = Browser::open(&shop.url) else { return };
    page.shows("#summary", &["Connected"]);
    page.run("getSelection().selectAllChildren(document.querySelector('#nodes td'))");
    page.shows("#paused:not([hidden])", &["Updates are paused while text is selected"]);
    shop.ok("make drops");
    page.picture("paused");
    assert!(page.run("return getSelection().toString()").to_string().contains("shop@a"));

    page.run("getSelection().removeAllRanges()");
    page.shows("#findings", &["found a full mailbox"]);
    page.shows("#paused[hidden]", &[]);

    shop.process.signal("-STOP");
    page.shows("#paused:not([hidden])", &["This data is from", "waiting for the observer"]);
    page.shows("#notice", &["The observer does not answer", "frozen"]);
}

#[test]
#[ignore = "very slow"]
fn a_frozen_node_is_named_in_other_tabs_and_alone_in_a_note_that_can_be_dismissed() {
    let a = Shop::impatient("shop@a", None);
    let [b, c] = ["shop@b", "shop@c"].map(|name| Shop::impatient(name, Some(&a)));
    for shop in [&a, &b, &c] {
        until(|| shop.ok("report node"), |node| node["rows"][0]["peers"] == 2);
        shop.ok("make cache 1");
    }
    let Some(page) = Browser::open(&a.url) else { return };
    page.click("Caches");
    page.shows("#lag", &["No replica is behind."]);

    b.process.signal("-STOP");
    let is_lost = |shown: &String| {
        assert!(!shown.contains("large nodes"), "{shown}");
        shown.contains("shop@b\tunknown: cut off since")
    };
    until(|| page.shows("main", &[]), is_lost);
    page.shows("#missing", &["The rows of shop@b are missing"]);
    until(|| c.ok("report node"), |node| node["rows"][0]["peers"] == 1);
    page.picture("frozen");
    b.process.signal("-CONT");
    page.shows("#lag", &["No replica is behind."]);

    page.click("Cluster");
    let findings = page.shows("#findings", &["Sessions with shop@b were interrupted"]);
    assert_eq!(findings.matches("were interrupted").count(), 1, "{findings}");
    page.picture("interrupted");
    let dismiss = "//li[contains(., 'were interrupted')]/a[. = 'Dismiss']";
    page.act(("xpath", dismiss), "click", &json!({}));
    until(|| page.shows("#findings", &[]), |findings| !findings.contains("were interrupted"));
}

#[test]
fn a_new_tab_gets_the_token_and_a_refusal_names_its_cause() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(alone());
    let observe = |address: String| runtime.block_on(Observer::new(address).start(&node));
    let first = observe("127.0.0.1:0".to_owned()).unwrap();
    let bare = format!("http://{}/", first.address());

    let Some(page) = Browser::open(&bare) else { return };
    page.shows("#notice", &["This page needs a token"]);
    page.go(&format!("{}%E2%80%8B", first.url()));
    page.shows("#notice", &["stray character, U+200B"]);
    page.go(&format!("{}).", first.url()));
    page.shows("#notice", &["stray characters around it: )."]);
    page.go(&first.url());
    page.shows("#summary", &["Connected"]);

    page.post("/window", &page.post("/window/new", &json!({"type": "tab"})));
    page.go(&format!("{bare}#view=actors"));
    page.shows("#actors", &["Pid"]);

    first.stop();
    page.shows("#notice", &["The observer does not answer", "has stopped"]);
    let second = until(|| observe(first.address().to_string()), Result::is_ok).unwrap();
    page.shows("#notice", &["The observer has restarted, and has a new token"]);
    page.go(&second.url());
    page.shows("#summary", &["Connected"]);
}

#[test]
fn a_detour_is_marked_in_the_ring() {
    let (runtime, network) = (tokio::runtime::Runtime::new().unwrap(), MemoryNetwork::default());
    let (_nodes, url) = runtime.block_on(async {
        let mut nodes: Vec<Node> = Vec::new();
        for name in ["a", "b", "c"] {
            let node = Node::builder(&format!("{name}@h")).cookie(COOKIE);
            let node = node.listen(format!("memory:{name}")).pipe(network.pipe(name));
            let node = node.recovery(Recovery::Detour).start().await.unwrap();
            for other in &nodes {
                node.connect(other.name(), other.address().as_deref()).await.unwrap();
            }
            nodes.push(node);
        }
        let url = Observer::new("127.0.0.1:0").start(&nodes[0]).await.unwrap().url();
        (nodes, url)
    });
    let Some(page) = Browser::open(&url) else { return };
    page.shows("#summary", &["Connected", "3\nnodes"]);
    let marked = "return [...document.querySelectorAll('.ring line.detour')].map(line => line.textContent).join()";
    assert_eq!(page.run(marked), "");

    network.part("b", "c");
    let title = until(|| page.run(marked).to_string(), |title| title.contains("through a@h"));
    assert!(title.starts_with("\"c@h – b@h") && title.matches('–').count() == 1, "{title}");
    page.picture("detour");
}
