//! The service of the page "getting started", run as the page says: two processes, of which one is killed.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use crate::shell::DEADLINE;

struct Shop {
    process: Child,
    lines: Receiver<String>,
}

impl Shop {
    fn start(name: &str, port: u16, other: &str, other_port: u16) -> Self {
        let mut program = Command::new(env!("CARGO_BIN_EXE_service"));
        program.args([
            name,
            &format!("127.0.0.1:{port}"),
            other,
            &format!("127.0.0.1:{other_port}"),
        ]);
        let mut process = program.env("COOKIE", "tests").stdout(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = channel();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { process, lines }
    }

    /// Reads on until this line.
    fn says(&self, wanted: &str) {
        self.says_like(wanted, |line| line == wanted);
    }

    fn says_like(&self, wanted: &str, is_wanted: impl Fn(&str) -> bool) {
        let line = || self.lines.recv_timeout(DEADLINE).unwrap_or_else(|_| panic!("no «{wanted}»"));
        while !is_wanted(&line()) {}
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

/// Goal: what the manual's first service promises.
#[test]
fn a_till_takes_over_from_one_that_is_killed() {
    let (port_a, port_b) = (free_port(), free_port());
    let a = Shop::start("a@localhost", port_a, "b@localhost", port_b);
    a.says("ticket 1 from a@localhost");
    let mut b = Shop::start("b@localhost", port_b, "a@localhost", port_a);
    b.says_like("ticket", |line| line.starts_with("ticket "));
    drop(a);
    b.says("ticket 1 from b@localhost");
    let id = b.process.id().to_string();
    assert!(Command::new("kill").arg(&id).status().unwrap().success());
    assert!(b.process.wait().unwrap().success(), "it shuts down in order");
}
