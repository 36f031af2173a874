//! `starlings attach`: the actors and commands of a program, `top`, `events` and `why`.

use serde_json::{Value, json};

use crate::programs::Process;
use crate::shop::{Shop, shell};
use crate::until;

#[test]
fn the_methods_of_a_program_take_json_and_pids() {
    let [a, b, _c] = Shop::three();
    assert_eq!(a.ok("call prices get EUR [1, 3]"), 6.0);
    assert_eq!(a.ok(r#"call prices get "CHF" []"#), Value::Null);
    let (prices, clerk) = (b.ok("whereis prices"), a.ok("whereis clerk"));
    let line = format!("call {} ask {} null", prices.as_str().unwrap(), clerk.as_str().unwrap());
    assert_eq!(a.ask_as(&["--name", "me@h"], &line)["value"], json!([clerk, true, "me@h"]));
    for (line, said) in [
        (
            "call prices get EUR",
            "BadArguments: the argument amounts, of type alloc::vec::Vec<u32>, is missing",
        ),
        ("call prices get EUR [-1]", "amounts, of type alloc::vec::Vec<u32>, is invalid"),
        ("call prices get EUR [] 3", "too many arguments: get takes 2"),
        ("call prices work 1", "work is a cast"),
        ("call prices set", "its methods are: get, ask, work, fail"),
        ("call clerk begun", "UnknownType: the program has not registered the type shop.clerk"),
        ("call nobody get", "NoProc"),
        ("cast prices work 5000; call prices get EUR [] timeout 50", "Timeout"),
    ] {
        let refusal = a.refused(line);
        assert!(refusal.contains(said), "{line}: {refusal}");
    }
}

#[test]
fn the_commands_of_a_program_are_listed_guarded_and_survive_a_panic() {
    let shop = Shop::start("shop@a", None);
    let help = shop.ok("help");
    assert!(
        ["make FAULT ..", "shop.prices", "why NODE"]
            .iter()
            .all(|it| help.as_str().unwrap().contains(it)),
        "{help}"
    );
    assert_eq!(shop.refused("make fun"), "Failed: no such fault");
    assert!(shop.refused("make panic").starts_with("Panicked"));
    assert!(shop.refused("dance").starts_with("BadCommand"));
    assert!(shop.refused("cache del photos 1").contains("a separate node"));
    for line in ["make drops", "cast prices work 1"] {
        assert_eq!(
            shop.ask_as(&["--name", "guest@localhost"], line)["error"]["kind"],
            "NotAllowed"
        );
    }
    assert_eq!(shop.ok("report node")["rows"][0]["overflows"], 0);
    assert_eq!(shop.ok("make drops"), true);
    let ticker = shop.ok("whereis ticker");
    let pid = ticker.as_str().unwrap();
    assert!(shop.refused(&format!("kill {pid}")).starts_with("NotSeen"));
    shop.ok(&format!("info {pid}; kill {pid}; kill prices"));
    until(|| shop.ok("events filter Restarted")["total"].take(), |total| *total == 2);
    let nobody = shell().args(["attach", &format!("shop@b={}", shop.address)]).output().unwrap();
    assert_eq!(nobody.status.code(), Some(1), "{nobody:?}");
}

#[test]
fn top_events_and_why_answer_for_the_cluster() {
    let [a, b, c] = Shop::three();
    b.fail_prices("no rate");
    assert_eq!(a.ok("events shop@b filter Failed")["rows"][0]["why"], "Error: no rate");
    b.ok("cast prices work 600000; make backlog 7");
    let top = &a.ok("top shop@b")["rows"][0];
    assert_eq!((&top["names"], &top["mailbox"]), (&json!("prices"), &json!(7)));
    assert!(top["busy"].as_f64() >= Some(1000.0), "{top}");

    let says = |why: &Value, node: &str, kind: &str| {
        why["rows"].as_array().unwrap().iter().any(|row| row["node"] == node && row["kind"] == kind)
    };
    c.ok("make cut shop@b");
    until(
        || a.ok("why shop@c"),
        |why| says(why, "shop@c", "Disconnected") && says(why, "shop@b", "Closed"),
    );
    drop(c);
    until(
        || a.ok("why shop@c"),
        |why| says(why, "shop@a", "Closed") && says(why, "shop@c", "NotAsked"),
    );
}

#[test]
fn top_names_a_flooding_client_even_among_many_stuck_actors() {
    let shop = Shop::start("shop@a", None);
    let name = "charger c7\u{1b}[31m";
    shop.ok(&format!("make client {}; make delays 20", json!(name)));

    let top = shop.ok("top");
    let rows = top["rows"].as_array().unwrap();
    let client = rows.iter().find(|row| row["cluster_names"] == name).unwrap();
    assert!(client["rate"].as_u64() > Some(0) && client["handled"] == 0, "{top}");
    assert!(client["names"].is_null(), "{top}");
    assert!(rows[..15].iter().all(|row| !row["busy"].is_null()), "{top}");
    assert!(rows[15..].iter().all(|row| row["type"] == "shop.connection"), "{top}");

    let info = shop.ok(&format!("info {}", client["pid"].as_str().unwrap()));
    assert_eq!((&info["cluster_names"], &info["names"]), (&json!([name]), &json!([])));
}

#[test]
fn a_program_that_has_changed_nothing_can_be_attached_to() {
    let mut command = shell();
    command.args([
        "shell",
        "--json",
        "--name",
        "plain@h",
        "--eval",
        "spawn counter 41 name answer",
    ]);
    let (process, words) = Process::start(&mut command);
    let first: Value = serde_json::from_str(&words.concat()).unwrap();
    let address = first["value"]["address"].as_str().unwrap().to_owned();
    let plain = Shop { name: "plain@h".to_owned(), address, url: String::new(), process };
    until(|| plain.ok("whereis answer"), |pid| !pid.is_null());
    assert_eq!(plain.ok("call answer add 1"), 42);
    assert!(plain.ok("help").as_str().unwrap().contains("offers no commands"));
}
