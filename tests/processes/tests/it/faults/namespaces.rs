//! Two network namespaces joined by a virtual cable that can be unplugged, to test the kernel's TCP under real loss.

use std::process::Command as Program;

use starlings_fixtures::skip;

use super::pair::Epochs;
use super::process::{Process, STREAMS};
use super::{goes_on, messages};

/// Two uniquely named namespaces, which are deleted on drop.
pub(super) struct Namespaces {
    pub(super) names: [String; 2],
}

/// The two ends of the cable.
pub(super) const ADDRESSES: [&str; 2] = ["10.213.0.1", "10.213.0.2"];

/// Runs `ip` with these arguments, and returns its error output if it fails.
fn ip(words: &str) -> Result<(), String> {
    let output = Program::new("ip").args(words.split(' ')).output();
    let output = output.map_err(|error| format!("ip: {error}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(format!("ip {words}: {stderr}")) }
}

impl Namespaces {
    /// Fails if the system lacks network namespaces or does not permit creating them.
    pub(super) fn new(test: &str) -> Result<Self, String> {
        let id = std::process::id();
        let names = ["a", "b"].map(|end| format!("starlings-{id}-{test}-{end}"));
        let namespaces = Self { names };
        let [a, b] = &namespaces.names;
        ip(&format!("netns add {a}"))?;
        ip(&format!("netns add {b}"))?;
        ip(&format!("link add cable netns {a} type veth peer name cable netns {b}"))?;
        for (name, address) in namespaces.names.iter().zip(ADDRESSES) {
            ip(&format!("-n {name} address add {address}/24 dev cable"))?;
            ip(&format!("-n {name} link set cable up"))?;
            ip(&format!("-n {name} link set lo up"))?;
        }
        Ok(namespaces)
    }

    /// Starts a node at one end of the cable.
    fn node(&self, end: usize, name: &str) -> Process {
        let listen = format!("{}:0", ADDRESSES[end]);
        Process::start_at(name, 200, &listen, &["ip", "netns", "exec", &self.names[end]])
    }

    fn plug(&self, state: &str) {
        ip(&format!("-n {} link set cable {state}", self.names[0])).unwrap();
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for name in &self.names {
            let _ = ip(&format!("netns del {name}"));
        }
    }
}

/// Goal: when the cable is unplugged while both nodes send, each detects the loss by heartbeat timeout. They reconnect
/// once it is plugged in again, and the oracle finds no violation.
#[test]
fn nodes_whose_cable_is_pulled_give_each_other_up_and_meet_again() {
    let namespaces = match Namespaces::new("cable") {
        Ok(namespaces) => namespaces,
        Err(why) => return skip(format!("no network namespaces here: {why}")),
    };
    let (mut a, mut b) = (namespaces.node(0, "a@10.213.0.1"), namespaces.node(1, "b@10.213.0.2"));
    let address = b.started.address.clone();
    let mut epochs = Epochs::default();
    while goes_on(epochs.count, 3, epochs.sent()) {
        a.meet(&mut b, &address);
        let before = a.progress();
        let asked = epochs.begin(&mut a, &mut b, 1_000_000);
        a.until_sent(before + STREAMS * messages(100));
        namespaces.plug("down");
        epochs.end(&mut a, &mut b, &asked);
        a.settle_alone();
        b.settle_alone();
        namespaces.plug("up");
    }
    let pulled = epochs.count;
    a.meet(&mut b, &address);
    epochs.drive_both((&mut a, &mut b), 100);
    assert!(a.disconnect("b@10.213.0.2"));
    let (sent, received) = (epochs.sent(), epochs.judge((&mut a, &mut b)));
    for node in [&mut a, &mut b] {
        let mut downs = node.log_at_end().watcher.nodes_down;
        downs.pop();
        assert_eq!(downs, vec!["HeartbeatTimeout"; pulled as usize]);
    }
    eprintln!(
        "{sent} messages were sent and {received} came while a cable was pulled {pulled} times"
    );
}
