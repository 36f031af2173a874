//! Control characters in untrusted text are escaped wherever a person reads that text.

use std::process::Stdio;

use starlings::CacheError;
use starlings::caches::LoadError;
use starlings::discovery::DiscoveryError;
use starlings_transport::internal::tests::membership::Address;

const TEXT: &str = "a\nforged\u{1b}[2J\u{9b}\u{202e}";

#[track_caller]
fn assert_plain(shown: &str) {
    assert!(shown.contains(r"a\nforged") && !shown.contains("\nforged"), "{shown:?}");
    assert!(!shown.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{shown:?}");
}

#[test]
fn errors_of_caches_and_strategies_and_addresses_of_members_are_plain() {
    let text = || TEXT.to_owned();
    assert_plain(&DiscoveryError(text()).to_string());
    assert_plain(&CacheError::BadValue(text()).to_string());
    assert_plain(&CacheError::Storage { path: text(), why: text() }.to_string());
    assert_plain(&LoadError::<String>::Load(text().into()).to_string());
    assert_plain(&format!("{0} {0:?}", Address::new(TEXT).unwrap()));
}

#[test]
fn the_shell_shows_values_and_logs_reasons_as_text() {
    let text = serde_json::to_string(TEXT).unwrap();
    let eval = format!("cache open c; cache put c k {text}; cache get c k");
    let ended = crate::scripts::shell(&["--eval", &eval]).output().unwrap();
    assert_plain(&String::from_utf8(ended.stdout).unwrap());

    let log = tempfile::NamedTempFile::new().unwrap();
    let logs = ("debug", Stdio::from(log.reopen().unwrap()));
    let mut a = crate::shell::Shell::start_logged("a@localhost", &[], crate::shell::COOKIE, logs);
    let counter = a.text("spawn counter 0");
    a.ok(&format!("monitor {counter}"));
    a.ok(&format!("exit {counter} {text}"));
    a.event("Down");
    a.quit();
    assert_plain(&std::fs::read_to_string(log.path()).unwrap());
}
