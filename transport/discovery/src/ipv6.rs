//! What it means for a node that listens only on IPv4 when discovery returns IPv6 addresses.

use std::net::SocketAddr;

use starlings_transport::internal::builder::Transport;

use crate::interfaces::is_local;

/// The listener of a node on all IPv4 addresses.
#[derive(Debug, Clone, Copy)]
pub struct Ipv4Listener {
    port: u16,
}

impl Ipv4Listener {
    /// Returns `None` if the node listens on IPv6 too, on a single address, or not at all.
    #[must_use]
    pub fn of(transport: &Transport) -> Option<Self> {
        let address = transport.address_of_all().filter(SocketAddr::is_ipv4)?;
        Some(Self { port: address.port() })
    }

    /// Whether the address would lead to this node if it listened on IPv6 too.
    #[must_use]
    pub fn is_own_ipv6(self, address: &str) -> bool {
        ipv6(address).is_some_and(|address| address.port() == self.port && is_local(address.ip()))
    }

    /// Returns the cause and the remedy if there are addresses, and all of them are IPv6.
    pub fn remedy<'a>(self, addresses: impl IntoIterator<Item = &'a str>) -> Option<String> {
        let mut addresses = addresses.into_iter().peekable();
        addresses.peek()?;
        if !addresses.all(|address| ipv6(address).is_some()) {
            return None;
        }
        Some(format!(
            "this node listens only on IPv4, so every node must listen on [::]:{} instead (STARLINGS_LISTEN for the runner)",
            self.port
        ))
    }
}

/// Also accepts an address without brackets, as a platform forms it from an IP address and a port.
fn ipv6(address: &str) -> Option<SocketAddr> {
    let without_brackets = || {
        let (host, port) = address.rsplit_once(':')?;
        Some(SocketAddr::new(host.parse().ok()?, port.parse().ok()?))
    };
    let address = address.parse().ok().or_else(without_brackets)?;
    address.ip().to_canonical().is_ipv6().then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTENER: Ipv4Listener = Ipv4Listener { port: 4040 };

    #[test]
    fn only_an_ipv6_address_of_this_machine_at_the_same_port_is_the_nodes_own() {
        assert!(LISTENER.is_own_ipv6("[::1]:4040"));
        for other in ["[::1]:4041", "[2001:db8::1]:4040", "127.0.0.1:4040", "shop:4040"] {
            assert!(!LISTENER.is_own_ipv6(other), "{other}");
        }
    }

    #[test]
    fn the_remedy_is_given_only_if_all_addresses_are_ipv6() {
        assert!(LISTENER.remedy(["[fd00::1]:4040", "fd00::2:4040"]).unwrap().contains("[::]:4040"));
        assert_eq!(LISTENER.remedy([]), None);
        for other in ["10.0.0.1:4040", "[::ffff:10.0.0.1]:4040", "shop:4040"] {
            assert_eq!(LISTENER.remedy(["[fd00::1]:4040", other]), None, "{other}");
        }
    }
}
