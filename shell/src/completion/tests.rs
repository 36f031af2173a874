use starlings::commands::Commands;
use starlings::prelude::*;

use super::*;

fn list(subject: Subject, _: &str) -> Vec<String> {
    let words: &[&str] = match subject {
        Subject::Commands => &["cart drop", "stop all"],
        Subject::Nodes => &["shop@h1", "bank@h2"],
        Subject::Names => &["prices", "p\u{1b}[2J", "p q"],
        Subject::Keys => &["carts/ann", "carts/a b"],
        Subject::Residents => &["matches/final"],
        Subject::Pids => &["<0.7>"],
        Subject::Reports => &["actors"],
        Subject::Groups => &["room/hall"],
        Subject::Caches => &["sessions"],
    };
    words.iter().map(ToString::to_string).collect()
}

/// Returns the lines that Tab can make of this one, separated by `|`.
fn completed(line: &str, is_attached: bool) -> String {
    let (start, found) = candidates(line, is_attached, list);
    let lines = found.iter().map(|word| format!("{}{}", line.split_at(start).0, word.trim_end()));
    lines.collect::<Vec<_>>().join("|")
}

#[test]
fn commands_and_their_arguments_are_completed() {
    for (typed, expected) in [
        (" discon", " disconnect"),
        ("group jo", "group join"),
        ("help global w", "help global whereis"),
        ("help top ", ""),
        ("spawn cou", "spawn counter"),
        ("spawn counter 1 li", "spawn counter 1 link"),
        ("spawn counter 1 on s", "spawn counter 1 on shop@h1"),
        ("top ", "top bank@h2|top shop@h1"),
        ("report a", "report actors"),
        ("report actors  b", "report actors  bank@h2"),
        ("job retry q 1 s", "job retry q 1 shop@h1"),
        ("call p", "call prices"),
        ("call <", "call <0.7>"),
        ("kill ", "kill <0.7>"),
        ("call <0.1> x", ""),
        ("cart", ""),
    ] {
        assert_eq!(completed(typed, false), expected, "{typed}");
    }
}

#[test]
fn an_attached_shell_offers_only_what_it_can_run() {
    for (typed, expected) in [
        ("ca", "cache get|cache keys|call|cart drop|cast"),
        ("cart d", "cart drop"),
        ("spa", ""),
        ("pla", "placed"),
        ("global ", "global names|global whereis"),
        ("kill p", "kill prices"),
        ("group members r", "group members room/hall"),
        ("cache keys ", "cache keys sessions"),
        ("cache get sessions ann b", "cache get sessions ann bank@h2"),
        ("info <", "info <0.7>"),
        ("monitor carts/", "monitor carts/ann"),
        ("whereis carts/a", "whereis carts/ann"),
        ("checkpoint ", "checkpoint matches/final"),
        ("stop m", "stop matches/final"),
        ("stop a", "stop all"),
        ("evacuate b", "evacuate bank@h2"),
    ] {
        assert_eq!(completed(typed, true), expected, "{typed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn the_words_come_from_the_attached_node() {
    let builder = |name| Node::builder(name).listen("127.0.0.1:0").cookie("tab").port_mapper(None);
    let shop = builder("shop@h1").start().await.unwrap();
    let bank = builder("bank@h2").start().await.unwrap();
    let shell = builder("me@h").hidden().start().await.unwrap();
    for node in [&bank, &shell] {
        node.connect_to(shop.name()).at(shop.address().unwrap()).await.unwrap();
    }
    let pid = shop.spawn::<crate::types::Counter>(0).name("prices").await.unwrap();
    let pid = shell.bind(pid.any()).to_string();
    let own = async |_node, _words: Vec<String>| Ok::<_, &str>(());
    Commands::new().add("cart drop", "", "", own).serve(&shop).await.unwrap();
    let cluster = Cluster::new(shell, Some(shop.name().clone()));
    let info = format!("info {}", pid.trim_end_matches('>'));
    for (line, word) in [
        ("top b", "bank@h2"),
        ("why s", "shop@h1"),
        ("call pr", "prices"),
        ("report act", "actors"),
        ("car", "cart drop"),
        ("info <shop@", &pid),
        (&info, &pid),
    ] {
        let (_, found) = tokio::task::block_in_place(|| cluster.complete(line));
        assert!(found.contains(&format!("{word} ")), "{line}: {found:?}");
    }
}
