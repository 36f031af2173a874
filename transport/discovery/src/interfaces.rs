//! The network interfaces of this machine.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use starlings_runtime::internal::ordered;

/// Returns the IPv4 addresses and the indexes of the IPv6 interfaces, which are needed to join multicast groups.
pub(crate) fn interfaces() -> io::Result<(Vec<Ipv4Addr>, Vec<u32>)> {
    let mut v4 = Vec::new();
    let mut v6 = Vec::new();
    for interface in if_addrs::get_if_addrs()? {
        match interface.ip() {
            IpAddr::V4(ip) => v4.push(ip),
            IpAddr::V6(_) => v6.extend(interface.index),
        }
    }
    ordered::sort(&mut v6);
    v6.dedup();
    Ok((v4, v6))
}

/// Whether an interface of this machine has this address. Returns `true` if the interfaces cannot be listed.
#[must_use]
pub fn is_local(ip: IpAddr) -> bool {
    let ip = ip.to_canonical();
    ip.is_loopback()
        || if_addrs::get_if_addrs()
            .map_or(true, |all| all.iter().any(|interface| interface.ip() == ip))
}
