//! Resolves addresses from text to socket addresses.

use std::net::SocketAddr;
use std::time::Duration;

use starlings_runtime::internal::ordered::OrdMap;
use tokio::net::{UdpSocket, lookup_host};
use tokio::task::JoinSet;

use crate::clock::Clock;
use crate::proto::membership::Address;

/// The maximum number of concurrent DNS lookups, equal to the limit on seeds. A datagram to a further name is dropped,
/// as any datagram may be.
const LOOKUPS_MAX: usize = 64;

/// The maximum number of cached names. Beyond that, the cache is cleared and all names are looked up again.
const CACHE_MAX: usize = 16 << 10;

/// The maximum number of addresses of one name that a datagram is sent to. A name may stand for many nodes, as a
/// Kubernetes service does, and reaching some of them is enough to learn of all. One address would not be enough,
/// because the first is often this node's own.
const ADDRESSES_PER_NAME_MAX: usize = 16;

/// How long the result of a lookup is used. After that, the name is looked up again, as a host may move. Meanwhile
/// datagrams still go to the old address, since members may be up even if the name server does not answer.
const CACHE_TTL: Duration = Duration::from_secs(60);

/// After how long a lookup without an answer is repeated.
const LOOKUP_RETRY_AFTER: Duration = Duration::from_secs(5);

/// Sends to numeric addresses at once, and to names once they are looked up.
pub(super) struct Resolver {
    clock: Clock,
    cache: OrdMap<Address, (Vec<SocketAddr>, Duration)>,
    lookups: JoinSet<Option<Resolved>>,
}

/// The result of a lookup, with the datagram that waits for it and the addresses that the datagram has already been
/// sent to.
struct Resolved {
    name: Address,
    addresses: Vec<SocketAddr>,
    bytes: Vec<u8>,
    sent_to: Vec<SocketAddr>,
}

impl Resolver {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, cache: OrdMap::new(), lookups: JoinSet::new() }
    }

    pub(super) fn send(&mut self, socket: &UdpSocket, to: Address, bytes: Vec<u8>) {
        if let Ok(address) = to.as_str().parse() {
            return transmit(socket, address, &bytes);
        }
        let now = self.clock.now();
        let has_room = self.lookups.len() < LOOKUPS_MAX;
        let mut sent_to = Vec::new();
        if let Some((addresses, until)) = self.cache.get_mut(&to) {
            for address in addresses.iter() {
                transmit(socket, *address, &bytes);
            }
            sent_to.clone_from(addresses);
            if *until > now || !has_room {
                return;
            }
            *until = now + LOOKUP_RETRY_AFTER;
        } else if !has_room {
            return tracing::debug!(%to, "dropped a gossip datagram: too many DNS lookups are pending");
        }
        let is_ipv4 = socket.local_addr().is_ok_and(|address| address.is_ipv4());
        self.lookups.spawn(async move {
            let addresses = reachable(lookup_host(to.as_str()).await.ok()?, is_ipv4);
            (!addresses.is_empty()).then_some(Resolved { name: to, addresses, bytes, sent_to })
        });
    }

    /// Waits until a lookup ends, and sends the datagram that waits for it. Pends for ever if there is none.
    pub(super) async fn resolved(&mut self, socket: &UdpSocket) {
        match self.lookups.join_next().await {
            Some(Ok(Some(Resolved { name, addresses, bytes, sent_to }))) => {
                if self.cache.len() >= CACHE_MAX {
                    self.cache.clear();
                }
                for address in addresses.iter().filter(|address| !sent_to.contains(address)) {
                    transmit(socket, *address, &bytes);
                }
                self.cache.insert(name, (addresses, self.clock.now() + CACHE_TTL));
            }
            Some(_) => {}
            None => std::future::pending().await,
        }
    }
}

/// The addresses that a socket can send to: those of its own address family. If there are none, an IPv6 socket sends to
/// IPv4 addresses, which works unless the system forbids it.
fn reachable(found: impl Iterator<Item = SocketAddr>, is_ipv4: bool) -> Vec<SocketAddr> {
    let (mut own, others): (Vec<_>, Vec<_>) =
        found.partition(|address| address.is_ipv4() == is_ipv4);
    if own.is_empty() && !is_ipv4 {
        let mapped = |address: SocketAddr| match address {
            SocketAddr::V4(v4) => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            SocketAddr::V6(_) => address,
        };
        own = others.into_iter().map(mapped).collect();
    }
    own.truncate(ADDRESSES_PER_NAME_MAX);
    own
}

fn transmit(socket: &UdpSocket, to: SocketAddr, bytes: &[u8]) {
    if let Err(error) = socket.try_send_to(bytes, to) {
        // Treat the datagram as lost in transit.
        tracing::trace!(%to, %error, "a datagram was not sent");
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::testing::DEADLINE;

    /// Goal: members that are known by host name stay reachable while the DNS server does not answer.
    #[tokio::test]
    async fn an_old_number_is_used_until_there_is_a_new_one() {
        let from = bound("127.0.0.1:0").await;
        let there = bound("127.0.0.1:0").await;
        let address = there.local_addr().unwrap();
        let to = Address::new("localhost:1").unwrap();
        from.writable().await.unwrap();
        let mut resolver = Resolver::new(Clock::start());
        resolver.cache.insert(to.clone(), (vec![address], Duration::ZERO));
        for sent in [b"one", b"two"] {
            resolver.send(&from, to.clone(), sent.to_vec());
            let mut bytes = [0; 3];
            timeout(DEADLINE, there.recv(&mut bytes)).await.unwrap().unwrap();
            assert_eq!(bytes, *sent);
        }
        assert_eq!(resolver.lookups.len(), 1, "the sends share one lookup");
    }

    /// Goal: datagrams to a host name with several addresses go to all of them, because the first may be the sender
    /// itself.
    #[test]
    fn all_addresses_of_a_name_are_sent_to_within_a_bound() {
        let addresses = |count: u8| (0..count).map(|last| ([10, 0, 0, last], 7).into());
        assert_eq!(reachable(addresses(4), true), addresses(4).collect::<Vec<_>>());
        assert_eq!(reachable(addresses(200), true).len(), ADDRESSES_PER_NAME_MAX);
    }

    #[tokio::test]
    async fn all_that_is_sent_to_a_new_name_goes_there() {
        let from = bound("127.0.0.1:0").await;
        let there = bound("127.0.0.1:0").await;
        from.writable().await.unwrap();
        let port = there.local_addr().unwrap().port();
        let to = Address::new(&format!("localhost:{port}")).unwrap();
        let mut resolver = Resolver::new(Clock::start());
        let mut came = [0; 2];
        (0..2).for_each(|sent| resolver.send(&from, to.clone(), vec![sent]));
        for at in 0..2 {
            timeout(DEADLINE, resolver.resolved(&from)).await.unwrap();
            timeout(DEADLINE, there.recv(&mut came[at..])).await.unwrap().unwrap();
        }
        came.sort_unstable();
        assert_eq!(came, [0, 1]);
    }

    #[test]
    fn a_socket_of_ipv6_sends_to_names_with_ipv4_only() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        let v4 = address("127.0.0.1:7");
        let v6 = address("[::1]:7");
        assert_eq!(reachable([v4, v6].into_iter(), false), [v6]);
        assert_eq!(reachable([v6, v4].into_iter(), true), [v4]);
        assert_eq!(reachable([v4].into_iter(), false), [address("[::ffff:127.0.0.1]:7")]);
        assert_eq!(reachable([v6].into_iter(), true), []);
    }

    async fn bound(address: &str) -> UdpSocket {
        UdpSocket::bind(address).await.unwrap()
    }
}
