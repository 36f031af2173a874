//! Network namespaces in place of containers. The tests of `examples/lobby` use this file too.

use std::process::Command;

/// The names of network namespaces, which are deleted on drop.
pub(crate) struct Containers(pub(crate) Vec<String>);

impl Containers {
    /// Makes the namespaces 1 to 3, and joins them by a bridge in the namespace 0, whose ports are `c1` to `c3`.
    ///
    /// `address` returns the arguments of `ip address add` for a namespace.
    pub(crate) fn start(address: impl Fn(usize) -> String) -> Result<Self, String> {
        let id = std::process::id();
        let containers = Self((0..4).map(|at| format!("starlings-{id}-{at}")).collect());

        let bridge = &containers.0[0];
        ip(&format!("netns add {bridge}"))?;
        ip(&format!("-n {bridge} link add bridge type bridge"))?;
        ip(&format!("-n {bridge} link set bridge up"))?;
        for (at, name) in containers.0.iter().enumerate().skip(1) {
            ip(&format!("netns add {name}"))?;
            ip(&format!("link add eth netns {name} type veth peer name c{at} netns {bridge}"))?;
            containers.add_port(&format!("c{at}"))?;
            ip(&format!("-n {name} address add {} dev eth", address(at)))?;
            ip(&format!("-n {name} link set lo up"))?;
            ip(&format!("-n {name} link set eth up"))?;
        }
        Ok(containers)
    }

    /// Adds an interface of the namespace 0 to the bridge.
    pub(crate) fn add_port(&self, interface: &str) -> Result<(), String> {
        ip(&format!("-n {} link set {interface} master bridge up", self.0[0]))
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        for name in &self.0 {
            let _ = ip(&format!("netns del {name}"));
        }
    }
}

/// Runs `ip` with these arguments, and returns its error output if it fails.
pub(crate) fn ip(words: &str) -> Result<(), String> {
    let output = Command::new("ip").args(words.split(' ')).output();
    let output = output.map_err(|error| format!("ip: {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(format!("ip {words}: {said}")) }
}
