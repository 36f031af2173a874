//! The commands of the shell.

use serde_json::{Value, json};

use crate::binary::starlings;
use crate::shell::{COOKIE, Shell};

fn voter(name: &str, others: &[&Shell]) -> Shell {
    let list = ["--tables", "a@localhost,b@localhost,c@localhost"];
    let mut shell = Shell::start_with(&format!("{name}@localhost"), &list, COOKIE);
    others.iter().for_each(|other| shell.connect(other));
    shell
}

fn sole_voter(name: &str) -> Shell {
    Shell::start_with(name, &["--tables", name], COOKIE)
}

#[test]
fn a_shell_without_options_has_no_tables() {
    let mut shell = Shell::start("a@localhost");
    for command in ["lock x", "table get t n", "table put t n 1"] {
        assert_eq!(shell.refused(command), "NotShared");
    }
}

#[test]
fn three_shells_share_tables_locks_and_strong_names() {
    let mut a = voter("a", &[]);
    let mut b = voter("b", &[&a]);
    let mut c = voter("c", &[&a, &b]);
    assert_eq!(a.ok("table open t"), true);
    a.ok(r#"table put t k {"x": [1]}"#);
    assert_eq!(b.ok("table get t k fresh"), json!({"x": [1]}));
    assert_eq!(b.ok("table watch t a m"), json!({"k": {"x": [1]}}));
    assert_eq!((c.ok("table add t n 5"), a.ok("table add t n -2")), (json!(5), json!(3)));
    assert_eq!(a.ok(r#"table range t "" """#), json!([["k", {"x": [1]}], ["n", 3]]));
    assert_eq!(a.ok("table range t a n"), a.ok("table range t k z 1"));
    assert_eq!((a.ok("table del t k"), a.ok("table del t k")), (json!(true), json!(false)));
    let changed = b.event("TableChanged");
    assert_eq!((&changed["key"], &changed["removed"]), (&json!("k"), &json!(true)));
    assert_eq!(
        (a.ok("table get t k"), a.ok("table stats t")["rows"].take()),
        (Value::Null, json!(1))
    );

    let first = a.ok("lock x y")["token"][1].as_u64().unwrap();
    assert_eq!(a.ok("report locks filter y")["rows"][0]["node"], "a@localhost");
    let mut apart = Shell::start_with("apart@localhost", &["--hidden"], COOKIE);
    apart.connect(&a);
    for command in ["lock x", "table get t n", "table put t n 1", "reform"] {
        assert_eq!(apart.refused(command), "NotShared");
    }
    assert_eq!((b.refused("lock y z"), b.ok("unlock y")), ("Busy".to_owned(), json!(false)));
    assert_eq!((a.ok("unlock y"), a.ok("unlock x")), (json!(true), json!(false)));
    assert!(b.ok("lock x")["token"][1].as_u64().unwrap() > first);

    let (of_a, of_b) = (a.me(), b.me());
    a.ok(&format!("global register boss {of_a} strong"));
    assert_eq!(b.refused(&format!("global register boss {of_b} strong")), "Taken");
    assert_eq!(b.text("global whereis boss"), of_a);
    a.ok("global unregister boss");
    b.ok(&format!("global register boss {of_b} strong"));

    assert_eq!(
        c.ok("voters")["members"][0],
        json!({"node": "a@localhost", "votes": true, "up": true})
    );
    assert_eq!(c.refused("reform"), "NotLost");
    b.quit();
    c.ok("lock x timeout 5000");
    a.kill();
    c.until("nodes", &json!([]));
    assert_eq!(c.refused("table put t n 4"), "NoQuorum");
    assert_eq!(c.ok("table get t n"), 3);
    c.until("reform", &json!(true));
    assert_eq!(c.ok("table add t n 1"), 4);
}

#[test]
fn an_attached_shell_reforms_the_node_that_it_is_attached_to() {
    let mut a = voter("a", &[]);
    let b = voter("b", &[&a]);
    let c = voter("c", &[&a, &b]);
    a.until("table put t n 1", &json!(true));
    b.kill();
    c.kill();
    a.until("nodes", &json!([]));
    let mut attach = std::process::Command::new(starlings());
    attach.args(["attach", &format!("{}={}", a.name, a.address), "--eval", "reform"]);
    let output = attach.env("STARLINGS_COOKIE", COOKIE).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(a.ok("table add t n 1"), 2);
}

#[test]
fn a_shell_replaces_a_dead_voter_and_forgets_it() {
    let mut a = voter("a", &[]);
    let mut b = voter("b", &[&a]);
    let c = voter("c", &[&a, &b]);
    let mut d = voter("d", &[&a, &b]);
    d.until("table put t n 1", &json!(true));
    assert_eq!(a.refused("forget b@localhost"), "Alive");
    assert_eq!(a.refused("voters set"), "BadList");
    let mut kinds = (0..12).map(|_| a.refused("voters set a@localhost typo@localhost"));
    assert_eq!(kinds.find(|kind| kind != "NoQuorum").unwrap(), "NotConnected");
    c.kill();
    a.until("nodes", &json!(["b@localhost", "d@localhost"]));
    assert_eq!(a.refused("forget c@localhost"), "Voter");
    b.until("voters set a@localhost, b@localhost,d@localhost", &json!(true));
    b.until("forget c@localhost", &json!(true));
    b.kill();
    a.until("table put t n 2", &json!(true));
}

#[test]
fn a_shell_with_a_file_finds_its_rows_after_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.tables");
    for sum in 1..=2 {
        let options = ["--tables-file", file.to_str().unwrap()];
        let mut shell = Shell::start_with("a@localhost", &options, COOKIE);
        assert_eq!(shell.ok("table add t n 1"), sum);
        shell.ok("lock x");
        shell.kill();
    }
}

#[test]
fn what_is_wrong_is_named() {
    let mut shell = sole_voter("a@localhost");
    shell.until(r#"table put t text "seven""#, &json!(true));
    shell.ok(&format!("table add t most {}", i64::MAX));
    for (command, kind) in [
        ("table open starlings.locks", "BadName"),
        ("table reset t", "NotEmpty"),
        ("table put t k", "BadCommand"),
        ("table get t k stale", "BadCommand"),
        ("table range t a", "BadCommand"),
        ("table add t text 1", "BadValue"),
        ("table add t most 1", "Aborted"),
        (&format!("table put t {} 1", "k".repeat(2000)), "TooLarge"),
        ("lock", "BadCommand"),
        ("global register boss <0.99999> strong", "NoProc"),
        ("report weather", "NoReport"),
        ("report tables sort weight", "NoColumn"),
        ("report tables limit", "BadCommand"),
        ("report tables nobody", "BadCommand"),
    ] {
        assert_eq!(shell.refused(command), kind, "{command}");
    }
}

#[test]
fn reports_are_sorted_filtered_and_limited() {
    let (mut a, mut b) = (Shell::start("a@localhost"), sole_voter("b@localhost"));
    a.connect(&b);
    for (table, key) in [("few", "a"), ("many", "a"), ("many", "b"), ("many", "c")] {
        b.until(&format!("table put {table} {key} 1"), &json!(true));
    }
    let most = a.ok("report tables b@localhost sort rows limit 1");
    assert_eq!((&most["rows"][0]["table"], &most["rows"][1]), (&json!("many"), &Value::Null));
    let few = b.ok("report tables filter few");
    assert_eq!((&few["rows"][0]["rows"], &few["total"]), (&json!(1), &json!(1)));
}
