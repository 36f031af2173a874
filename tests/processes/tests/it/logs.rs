//! The log of real nodes at level `info`, as an operator reads it.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;

use starlings_fixtures::DEADLINE;
use tempfile::TempDir;
use tokio::time::Instant;

use crate::shell::{COOKIE, Shell};

/// A node with its log.
struct Logged {
    shell: Shell,
    log: PathBuf,
}

impl Logged {
    fn start(folder: &TempDir, file: &str, name: &str, options: &[&str]) -> Self {
        Self::start_with(folder, file, name, options, COOKIE)
    }

    fn start_with(
        folder: &TempDir,
        file: &str,
        name: &str,
        options: &[&str],
        cookie: &str,
    ) -> Self {
        let log = folder.path().join(file);
        let written = Stdio::from(File::create(&log).unwrap());
        let shell = Shell::start_logged(name, options, cookie, ("info", written));
        Self { shell, log }
    }

    /// The lines so far, each without its time.
    fn lines(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.log).unwrap();
        let events = text.lines().filter_map(|line| line.split_once("Z "));
        events.map(|(_, event)| event.trim().to_owned()).collect()
    }

    /// Waits for a line that contains all these words, and returns all lines so far.
    fn says(&mut self, words: &[&str]) -> Vec<String> {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let lines = self.lines();
            if lines.iter().any(|line| words.iter().all(|word| line.contains(word))) {
                return lines;
            }
            assert!(Instant::now() < deadline, "no {words:?} in {lines:#?}");
            // A node whose name was taken has stopped, and refuses to sleep.
            let _ = self.shell.ask("sleep 5");
        }
    }
}

fn count(lines: &[String], word: &str) -> usize {
    lines.iter().filter(|line| line.contains(word)).count()
}

#[test]
fn what_happens_to_a_node_is_one_line_each() {
    let folder = tempfile::tempdir().unwrap();
    let mut a = Logged::start(&folder, "a", "a@localhost", &[]);
    let at = format!("a@localhost={}", a.shell.address);
    let mut b = Logged::start(&folder, "b", "b@localhost", &["--connect", &at]);
    b.says(&["node up"]);
    a.says(&["node up"]);
    let Logged { shell, log: _ } = b;
    shell.quit();
    let lines = a.says(&["node down", "peer=b@localhost", "reason=Shutdown"]);
    let [started, up, down] = &lines[..] else { panic!("{lines:#?}") };
    assert!(started.contains("node started") && started.contains(&a.shell.address), "{started}");
    assert!(up.contains("node up node=a@localhost peer=b@localhost"), "{up}");
    assert!(down.starts_with("INFO"), "{down}");
}

/// Sequence: a node must stay connected to a peer that is first absent, then has the wrong cookie, and finally works.
#[test]
fn a_peer_that_cannot_be_connected_with_is_warned_of_once_for_each_reason() {
    let folder = tempfile::tempdir().unwrap();
    let first = Logged::start(&folder, "first", "a@localhost", &[]);
    let (address, at) =
        (first.shell.address.clone(), format!("a@localhost={}", first.shell.address));
    let Logged { shell, log: _ } = first;
    shell.quit();
    let mut b = Logged::start(&folder, "b", "b@localhost", &["--connect", &at]);
    b.says(&["WARN", "cannot connect", "peer=a@localhost", &address, "start that node"]);
    let listen = ["--listen", &address];
    let wrong = Logged::start_with(&folder, "wrong", "a@localhost", &listen, "another");
    b.says(&["WARN", "cannot connect", "the cookies differ"]);
    let Logged { shell, log: _ } = wrong;
    shell.quit();
    let _right = Logged::start(&folder, "right", "a@localhost", &listen);
    let lines = b.says(&["node up", "peer=a@localhost"]);
    // The peer may have been found absent once more, between its restarts.
    assert!((2..=3).contains(&count(&lines, "WARN")), "{lines:#?}");
}

#[test]
fn two_processes_with_one_name_are_warned_of_at_both_ends() {
    let folder = tempfile::tempdir().unwrap();
    let mut a = Logged::start(&folder, "a", "a@localhost", &[]);
    let at = format!("a@localhost={}", a.shell.address);
    let mut first = Logged::start(&folder, "first", "b@localhost", &["--connect", &at]);
    a.says(&["node up"]);
    let _second = Logged::start(&folder, "second", "b@localhost", &["--connect", &at]);
    a.says(&["WARN", "peer=b@localhost", "before=\"127.0.0.1:", "remote=\"127.0.0.1:"]);
    first.says(&[
        "WARN",
        "node=b@localhost",
        &first.shell.address.clone(),
        &a.shell.address.clone(),
    ]);
    first.says(&["ERROR", "shutting the node down", "peer=a@localhost", "started later"]);
}

/// Sequence: the reader of the log has exited, so every write to the log fails.
#[test]
fn a_log_without_a_reader_stops_no_actor() {
    let (reader, log) = std::io::pipe().unwrap();
    drop(reader);
    let mut a = Shell::start_logged("a@localhost", &[], COOKIE, ("debug", log.into()));
    let mut b = Shell::start("b@localhost");
    b.connect(&a);
    let counter = b.text("spawn counter 3 on a@localhost");
    b.ok(&format!("monitor {counter}"));
    b.ok(&format!("kill {counter}"));
    assert_eq!(b.event("Down")["reason"]["kind"], "Killed");
    assert_eq!(a.ok("nodes")[0], "b@localhost");
    a.quit();
}

#[test]
fn a_cookie_of_fifteen_bytes_works_and_is_warned_of_once() {
    let folder = tempfile::tempdir().unwrap();
    for (bytes, warnings) in [(15, 1), (16, 0)] {
        let cookie = "c".repeat(bytes);
        let mut a = Logged::start_with(&folder, "a", "a@localhost", &[], &cookie);
        let mut b = Shell::start_with("b@localhost", &[], &cookie);
        b.connect(&a.shell);
        let lines = a.says(&["node up"]);
        assert_eq!([count(&lines, "WARN"), count(&lines, "openssl rand")], [warnings; 2]);
    }
}
