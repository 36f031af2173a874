//! Caches across processes.

use serde_json::json;

use crate::shell::Shell;

#[test]
fn writes_come_everywhere_and_watches_tell_of_them() {
    let (mut a, mut b) = Shell::pair();
    a.ok("cache open c");
    a.ok("cache put c early 1");
    b.ok("cache open c");
    b.until("cache get c early", &json!(1));
    assert_eq!(b.ok("cache watch c ea"), json!({"early": 1}));
    a.ok("cache put c early [2, {\"x\": null}]");
    a.ok("cache put c other true");
    a.ok("cache del c early");
    let changes = b.events(|events| events.iter().any(|event| event["value"].is_null()));
    let change =
        |value| json!({"type": "CacheChanged", "cache": "c", "key": "early", "value": value});
    assert_eq!(changes.last(), Some(&change(json!(null))));
    assert!(changes.iter().all(|event| event["key"] == "early"), "{changes:?}");
    b.until("cache keys c", &json!(["other"]));
    assert_eq!(b.ok("cache size c"), 1);
    assert_eq!(b.ok("cache get c early"), json!(null));
    assert_eq!(b.ok("cache del c early"), false);
    a.ok("cache put c short 1 ttl 50");
    for shell in [&mut a, &mut b] {
        shell.until("cache keys c", &json!(["other"]));
    }
    assert_eq!(a.ok("cache put c k 1 consistency connected"), true);
    assert_eq!(b.ok("cache get c k"), 1);
    assert_eq!(a.refused("cache put c k 1 consistency some"), "BadCommand");
    // A counter remains a counter after a `put`, so that a service can keep counting.
    a.ok("cache count c hits 40");
    a.ok("cache put c hits 5");
    assert_eq!(a.ok("cache count c hits 1"), 6);
    assert_eq!(a.refused("cache put c hits [5]"), "BadValue");
}

/// Goal: replicas that were written to while disconnected hold all entries once they connect.
#[test]
fn replicas_that_meet_late_hold_everything() {
    let (mut a, mut b) = (Shell::start("a@localhost"), Shell::start("b@localhost"));
    for (shell, name) in [(&mut a, "a"), (&mut b, "b")] {
        shell.ok("cache open c");
        for key in 0..50 {
            shell.ok(&format!("cache put c {name}{key} {key}"));
        }
    }
    a.connect(&b);
    for shell in [&mut a, &mut b] {
        shell.until("cache size c", &json!(100));
        assert_eq!(shell.ok("cache get c b49"), 49);
    }
}

/// Goal: all cache commands behave as the help describes.
#[test]
fn the_shell_counts_fills_and_bounds() {
    let (mut a, mut b) = Shell::pair();
    a.ok("cache open c");
    assert_eq!(a.ok("cache fill c 1 3000"), 3000);
    b.ok("cache open c");
    assert_eq!(b.ok("cache ready c"), true);
    assert_eq!((b.ok("cache size c"), b.ok("cache get c 3000")), (json!(3000), json!(3000)));
    assert_eq!(a.ok("cache count c visits 2"), 2);
    b.until("cache get c visits", &json!(2));
    assert_eq!(b.ok("cache count c visits 3"), 5);
    a.until("cache get c visits", &json!(5));
    assert_eq!(
        (a.ok("cache new c visits 1"), a.ok("cache new c key 1")),
        (json!(false), json!(true))
    );
    assert_eq!(a.refused("cache count c key 1"), "BadValue");
    assert_eq!(a.ok("cache stats c")["entries"], 3002);
    a.ok("cache open small max 100");
    a.ok("cache fill small 1 1000");
    assert!(a.ok("cache size small").as_u64().unwrap() <= 100);
}
