//! The program at a terminal.

use std::fs::File;
use std::io::Read as _;
use std::process::{Command, Stdio};

use nix::pty::openpty;
use nix::sys::termios::tcgetattr;

use crate::binary::starlings;

/// Sequence: a service manager sends SIGTERM while the program waits at its prompt.
#[test]
fn a_shell_that_is_told_to_exit_at_its_prompt_leaves_the_terminal_as_it_was() {
    let terminal = openpty(None, None).unwrap();
    let before = tcgetattr(&terminal.slave).unwrap();
    let end = || Stdio::from(terminal.slave.try_clone().unwrap());
    let mut command = Command::new(starlings());
    command
        .args(["shell", "--name", "a@localhost"])
        .env("STARLINGS_COOKIE", starlings_fixtures::COOKIE);
    command.env("TERM", "xterm").stdin(end()).stdout(end()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let (mut screen, mut shown) = (File::from(terminal.master), Vec::new());
    let mut reads_until = |what: &[u8]| {
        while !shown.windows(what.len()).any(|shown| shown == what) {
            let mut bytes = [0; 1024];
            let count = screen.read(&mut bytes).unwrap();
            shown.extend_from_slice(&bytes[..count]);
        }
    };
    reads_until(b"a@localhost(1)> ");
    assert_ne!(
        tcgetattr(&terminal.slave).unwrap(),
        before,
        "the line editor should have changed the terminal's mode"
    );
    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());
    assert!(child.wait().unwrap().success());
    assert_eq!(tcgetattr(&terminal.slave).unwrap(), before);
    reads_until(b"\x1b[?2004l");
}
