//! The graceful shutdown of a supervisor whose children are in other processes, and faults during that shutdown.

use std::time::Instant;

use starlings_processes::faults::children::{ChildSetup, ChildrenLog, Stop, StopReport};
use starlings_processes::faults::{Command, Response};

use super::process::{DEADLINE, Process};

/// A node with a supervisor, and two for its children.
struct Three {
    a: Process,
    b: Process,
    c: Process,
}

/// The heartbeat interval. A peer that is silent for five intervals is lost.
const HEARTBEAT_MS: u64 = 1000;

impl Three {
    fn start() -> Self {
        let [mut a, mut b, mut c] = ["a@localhost", "b@localhost", "c@localhost"]
            .map(|name| Process::start(name, HEARTBEAT_MS));
        for other in [&mut b, &mut c] {
            let address = other.started.address.clone();
            a.meet(other, &address);
        }
        Self { a, b, c }
    }

    /// Has node a start a supervisor with these children.
    fn supervise(&mut self, children: &[ChildSetup]) {
        let response = request(&mut self.a, &Command::Supervise(children.to_vec()));
        assert_eq!(response, Response::Supervised);
    }

    fn end_supervisor(&mut self) {
        assert_eq!(request(&mut self.a, &Command::EndSupervisor), Response::Ending);
    }
}

fn request(node: &mut Process, command: &Command) -> Response {
    let asked = node.ask(command);
    node.answer(&asked)
}

fn children(node: &mut Process) -> ChildrenLog {
    let Response::Children(log) = request(node, &Command::Children) else {
        panic!("expected `Response::Children`")
    };
    log
}

/// Waits until the node's log of children satisfies `holds`.
fn until(node: &mut Process, what: &str, holds: impl Fn(&ChildrenLog) -> bool) -> ChildrenLog {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let log = children(node);
        if holds(&log) {
            return log;
        }
        assert!(Instant::now() < deadline, "{what}: {log:?}");
    }
}

/// Waits until node `a` has seen the supervisor and all its children exit.
fn ended(a: &mut Process, children: usize) -> ChildrenLog {
    until(a, "it does not end", |log| log.ended.is_some() && log.downs.len() == children)
}

fn child(number: u32, on: &str, stop: Stop) -> ChildSetup {
    ChildSetup { number, on: format!("{on}@localhost"), stop, obeys: true }
}

/// A child that keeps running until it is killed.
fn stubborn(number: u32, on: &str, stop: Stop) -> ChildSetup {
    ChildSetup { obeys: false, ..child(number, on, stop) }
}

fn asked(number: u32, alive: &[u32]) -> StopReport {
    StopReport::Asked { number, alive: alive.to_vec() }
}

/// Returns each child's exit reason, ordered by child number.
fn reasons(log: &ChildrenLog) -> Vec<&str> {
    let mut downs: Vec<_> = log.downs.iter().collect();
    downs.sort();
    downs.iter().map(|(_, reason)| reason.as_str()).collect()
}

/// Goal: remote children are stopped one at a time in reverse order, each according to its spec: killed at once, killed
/// only after its timeout, or waited for.
/// Method: each child that is asked to stop reports which children are alive on its node. The children are spread over
/// two nodes.
#[test]
fn children_elsewhere_stop_in_reverse_order_each_within_its_time() {
    let mut nodes = Three::start();
    nodes.supervise(&[
        child(1, "b", Stop::AfterMs(60_000)),
        child(2, "c", Stop::Infinity),
        stubborn(3, "b", Stop::AfterMs(400)),
        child(4, "b", Stop::Infinity),
        stubborn(5, "b", Stop::Brutal),
        child(6, "c", Stop::AfterMs(60_000)),
    ]);
    assert_eq!(children(&mut nodes.b).here, [1, 3, 4, 5]);
    assert_eq!(children(&mut nodes.c).here, [2, 6]);
    nodes.end_supervisor();
    let log = ended(&mut nodes.a, 6);
    let words = [
        asked(6, &[2, 6]),
        StopReport::Done(6),
        asked(4, &[1, 3, 4]),
        StopReport::Done(4),
        asked(3, &[1, 3]),
        asked(2, &[2]),
        StopReport::Done(2),
        asked(1, &[1]),
        StopReport::Done(1),
    ];
    assert_eq!(log.words, words);
    let (stopped, killed) = ("Shutdown", "Killed");
    assert_eq!(reasons(&log), [stopped, stopped, killed, stopped, killed, stopped]);
    let (reason, took_ms) = log.ended.unwrap();
    assert_eq!(reason, "Shutdown");
    assert!(took_ms >= 400, "the stubborn child was killed after only {took_ms} ms");
    for node in [&mut nodes.b, &mut nodes.c] {
        assert_eq!(children(node).here, [0; 0]);
    }
    assert_eq!(nodes.a.nodes(), ["b@localhost", "c@localhost"]);
}

/// The fault that strikes while a child on node `b` is being stopped.
#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    Stop,
    Disconnect,
}

/// Stops a supervisor that waits without a limit for a child on node `b`, injects a fault into that node, and waits for
/// the supervisor to exit. Returns the nodes, unless `b` was killed, and the log.
fn stop_despite(fault: Fault) -> (Option<Three>, ChildrenLog) {
    let mut nodes = Three::start();
    nodes.supervise(&[
        child(1, "c", Stop::Infinity),
        child(2, "b", Stop::Infinity),
        child(3, "c", Stop::Infinity),
        stubborn(4, "b", Stop::Infinity),
        child(5, "c", Stop::Infinity),
    ]);
    nodes.end_supervisor();
    let is_asked = |log: &ChildrenLog| log.words.contains(&asked(4, &[2, 4]));
    until(&mut nodes.a, "it is not asked", is_asked);
    let Three { mut a, b, mut c } = nodes;
    assert_eq!(children(&mut a).ended, None);
    let left = match fault {
        Fault::Kill => {
            b.kill();
            None
        }
        Fault::Stop => {
            b.signal("-STOP");
            Some(b)
        }
        Fault::Disconnect => {
            assert!(a.disconnect("b@localhost"));
            Some(b)
        }
    };
    let log = ended(&mut a, 5);
    // The children on the other node are still stopped in reverse order, and none is restarted.
    let words = [
        asked(5, &[1, 3, 5]),
        StopReport::Done(5),
        asked(4, &[2, 4]),
        asked(3, &[1, 3]),
        StopReport::Done(3),
        asked(1, &[1]),
        StopReport::Done(1),
    ];
    assert_eq!(log.words, words, "{fault:?}");
    let (stopped, lost) = ("Shutdown", "NoConnection");
    assert_eq!(reasons(&log), [stopped, lost, stopped, lost, stopped], "{fault:?}");
    assert_eq!(log.ended.as_ref().unwrap().0, "Shutdown");
    assert_eq!(children(&mut c).here, [0; 0]);
    assert_eq!(children(&mut a).here, [0; 0]);
    (left.map(|b| Three { a, b, c }), log)
}

#[test]
fn a_supervisor_exits_though_the_node_of_a_child_is_killed_meanwhile() {
    stop_despite(Fault::Kill);
}

/// Goal: a node that is paused during the shutdown of a remote supervisor delays it by at most the silent period. After
/// the node resumes, none of the children is left on it.
#[test]
fn a_supervisor_exits_though_the_node_of_a_child_is_paused_meanwhile() {
    let (nodes, _) = stop_despite(Fault::Stop);
    let mut nodes = nodes.unwrap();
    nodes.b.signal("-CONT");
    until(&mut nodes.b, "somebody is left", |log| log.here.is_empty());
}

#[test]
fn a_supervisor_exits_though_the_node_of_a_child_is_disconnected_meanwhile() {
    let (nodes, _) = stop_despite(Fault::Disconnect);
    until(&mut nodes.unwrap().b, "somebody is left", |log| log.here.is_empty());
}
