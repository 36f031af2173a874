//! The settings of three nodes on one machine. In production, your platform sets these variables instead.

use std::process::Command;

/// Gives a command the variables of the node 0, 1 or 2. `port` is the first of nine: pages, observers and nodes.
pub fn configure(command: &mut Command, index: u16, port: u16, cookie: &str) {
    let address = |offset| format!("127.0.0.1:{}", port + offset);
    command
        .env("HTTP", address(index))
        .env("STARLINGS_OBSERVER", address(3 + index))
        .env("STARLINGS_NODE", format!("lobby{index}@localhost"))
        .env("STARLINGS_LISTEN", address(6 + index))
        .env("STARLINGS_DISCOVER", format!("hosts:{}", [6, 7, 8].map(address).join(",")))
        .env("STARLINGS_NAMES", "off")
        .env("STARLINGS_COOKIE", cookie);
}
