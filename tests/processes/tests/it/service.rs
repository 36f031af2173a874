//! The service of `examples/service.rs`, run as `examples/README.md` says: two processes, of which one is killed.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use starlings_fixtures::{DEADLINE, free_address};
use tokio::time::Instant;

use crate::binary::example;

struct Shop {
    process: Child,
    lines: Receiver<String>,
}

impl Shop {
    fn start(name: &str, names_port: u16, port: u16) -> Self {
        Self::start_as(Command::new(example("service")), name, names_port, port)
    }

    /// The nodes find each other through the port mapper at `names_port`.
    fn start_as(mut program: Command, name: &str, names_port: u16, port: u16) -> Self {
        program.env("STARLINGS_NODE", name).env("STARLINGS_COOKIE", "tests");
        program.env("STARLINGS_STORE", "memory").env("STARLINGS_DISCOVER", "machine:");
        program.env("STARLINGS_LISTEN", format!("127.0.0.1:{port}"));
        program.env("STARLINGS_NAMES", format!("127.0.0.1:{names_port}"));
        let mut process = program.stdout(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = channel();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { process, lines }
    }

    fn stop(mut self) {
        assert!(
            Command::new("kill").arg(self.process.id().to_string()).status().unwrap().success()
        );
        assert!(self.process.wait().unwrap().success(), "the service must shut down gracefully");
    }

    /// Reads the output until this line appears.
    fn says(&self, wanted: &str) {
        self.says_like(wanted, |line| line == wanted);
    }

    fn says_like(&self, wanted: &str, is_wanted: impl Fn(&str) -> bool) {
        let end = Instant::now() + DEADLINE;
        let line = || self.lines.recv_timeout(end.saturating_duration_since(Instant::now()));
        while !is_wanted(&line().unwrap_or_else(|_| panic!("no «{wanted}»"))) {}
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn free_port() -> u16 {
    free_address().port()
}

/// Goal: the example behaves as documented.
#[test]
fn a_till_takes_over_from_one_that_is_killed() {
    let (names, port_a, port_b) = (free_port(), free_port(), free_port());
    let a = Shop::start("a@localhost", names, port_a);
    a.says("ticket 1 from a@localhost");
    let b = Shop::start("b@localhost", names, port_b);
    b.says_like("ticket", |line| line.starts_with("ticket "));
    drop(a);
    b.says("ticket 1 from b@localhost");
    b.stop();
}

#[test]
fn a_till_keeps_its_number_when_its_node_is_stopped() {
    let (names, port_a, port_b) = (free_port(), free_port(), free_port());
    let a = Shop::start("a@localhost", names, port_a);
    a.says("ticket 1 from a@localhost");
    let b = Shop::start("b@localhost", names, port_b);
    b.says_like("ticket", |line| line.starts_with("ticket "));
    a.stop();
    b.says_like("ticket from b", |line| {
        assert_ne!(line, "ticket 1 from b@localhost");
        line.ends_with("from b@localhost")
    });
}

/// Method: `b` is the program of an earlier release, named by `STARLINGS_SERVICE_PEER`, or else the current one.
#[test]
fn a_till_goes_to_a_node_of_another_build_and_back() {
    let peer = std::env::var_os("STARLINGS_SERVICE_PEER");
    let mut peer = Command::new(peer.unwrap_or_else(|| example("service").into()));
    let (names, port_a, port_b) = (free_port(), free_port(), free_port());
    // The earlier program takes these settings, and the current one ignores them.
    peer.env("COOKIE", "tests").arg("b@localhost").arg(format!("127.0.0.1:{port_b}"));
    peer.arg("a@localhost").arg(format!("127.0.0.1:{port_a}"));
    let start_a = || Shop::start("a@localhost", names, port_a);
    let from = |node: &'static str| move |line: &str| line.ends_with(node);
    let a = start_a();
    a.says("ticket 1 from a@localhost");
    let b = Shop::start_as(peer, "b@localhost", names, port_b);
    b.says_like("ticket from a", from("from a@localhost"));
    a.stop();
    b.says_like("ticket from b", from("from b@localhost"));
    let a = start_a();
    a.says_like("ticket from b", from("from b@localhost"));
    b.stop();
    a.says_like("ticket from a", from("from a@localhost"));
}
