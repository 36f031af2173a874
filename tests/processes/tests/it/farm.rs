//! The render farm of `examples/farm`, run as `examples/README.md` says: a coordinator and three hosts.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};

use starlings_fixtures::DEADLINE;

use crate::binary::example;

const HOSTS: [&str; 3] = ["farm-a@localhost", "farm-b@localhost", "farm-c@localhost"];

const FRAMES: u32 = 120;

/// A running example. Dropping it kills the process.
struct Program {
    process: Child,
    lines: Receiver<String>,
}

impl Program {
    fn start(name: &str, args: &[&str]) -> Self {
        let mut command = Command::new(example(name));
        let mut process = command.args(args).stdout(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = channel();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { process, lines }
    }

    /// Returns the next line, or `None` once the program has exited.
    fn line(&self) -> Option<String> {
        let line = self.lines.recv_timeout(DEADLINE);
        assert_ne!(line, Err(RecvTimeoutError::Timeout), "the program has printed nothing");
        line.ok()
    }

    /// Returns the number of the next frame, and the host that rendered it.
    fn frame(&self) -> Option<(u32, String)> {
        let line =
            std::iter::from_fn(|| self.line()).find(|it| !it.contains("is rendered again"))?;
        let words: Vec<&str> = line.split(' ').collect();
        let ["frame", number, "from", host] = words[..] else { panic!("not a frame: {line}") };
        Some((number.parse().unwrap(), host.to_owned()))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Method: the host of the first frame is killed when that frame is printed, with 2 s of work left.
#[test]
fn every_frame_is_printed_once_although_a_host_is_killed() {
    let mut hosts = HOSTS.map(|name| (name, Program::start("farm_host", &[name, "127.0.0.1:0"])));
    let args = hosts.each_ref().map(|(name, host)| {
        format!("{name}={}", host.line().unwrap().strip_prefix("listening on ").unwrap())
    });
    let mut coordinator = Program::start("farm", &args.each_ref().map(String::as_str));

    let mut frames = vec![coordinator.frame().expect("the coordinator has exited early")];
    let (_, killed) = frames[0].clone();
    hosts.iter_mut().find(|(name, _)| *name == killed).unwrap().1.process.kill().unwrap();
    frames.extend(std::iter::from_fn(|| coordinator.frame()));
    let status = coordinator.process.wait().unwrap();
    assert!(status.success(), "{status} after {frames:?}");

    frames.sort();
    let numbers = frames.iter().map(|(number, _)| *number);
    assert!(numbers.eq(0..FRAMES), "{frames:?}");
    let (_, last_host) = frames.last().unwrap();
    assert_ne!(*last_host, killed, "another host must have finished the film");
}
