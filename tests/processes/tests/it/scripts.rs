//! The program in scripts and probes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use nix::pty::openpty;

use crate::binary::starlings;
use crate::shell::{COOKIE, Shell};

pub(crate) fn shell(options: &[&str]) -> Command {
    let mut command = Command::new(starlings());
    command.args(["shell", "--name", "p@localhost"]).args(options);
    command.env("STARLINGS_COOKIE", COOKIE).env("STARLINGS_NAMES", "off");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    command
}

#[test]
fn a_probe_fails_when_its_node_is_dead() {
    let shop = Shell::start("shop@localhost");
    let at = format!("shop@localhost={}", shop.address);
    let mut probe = shell(&["--hidden", "--connect", &at, "--eval", "stats shop@localhost; self"]);
    assert_eq!(probe.output().unwrap().status.code(), Some(0));
    shop.kill();
    assert_eq!(probe.output().unwrap().status.code(), Some(1));
}

#[test]
fn commands_from_a_pipe_count_only_with_eval() {
    for (options, status) in [(&[][..], 0), (&["--eval", ""], 1)] {
        let mut child = shell(options).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"dance\nself\n").unwrap();
        assert_eq!(child.wait_with_output().unwrap().status.code(), Some(status), "{options:?}");
    }
}

#[test]
fn a_script_that_quits_has_its_status_at_a_terminal_too() {
    let terminal = openpty(None, None).unwrap();
    let end = || terminal.slave.try_clone().unwrap();
    let status = shell(&["--eval", "dance; quit"]).stdin(end()).stdout(end()).status();
    assert_eq!(status.unwrap().code(), Some(1));
}

#[test]
fn a_script_that_is_ended_early_has_failed() {
    let mut child = shell(&["--eval", "self; await 60000 nodes == 1"]).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());
    assert_eq!(child.wait().unwrap().code(), Some(1));
}
