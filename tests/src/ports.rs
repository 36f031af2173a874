//! Ports for programs that must know their address before they listen.

use std::net::{SocketAddr, TcpListener, TcpStream};

/// Returns an address on the loopback interface that stays free until the caller uses it, also across restarts.
/// So do the port below it and the nine above it.
///
/// The system never assigns ports this low by itself. A listener on the first port of the block keeps other tests
/// away from it until the process ends.
pub fn free_address() -> SocketAddr {
    const BLOCK: u16 = 12;
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    // A port that is bound as a test stays taken while another thread forks a child, so this connects instead.
    let is_free = |port| TcpStream::connect(address(port)).is_err();
    let mut blocks = (20_000..32_000).step_by(BLOCK.into());
    let first = blocks.find(|&first| {
        let is_claimed = TcpListener::bind(address(first)).map(std::mem::forget).is_ok();
        is_claimed && (first + 1..first + BLOCK).all(is_free)
    });
    address(first.expect("all ports for tests are taken") + 2)
}
