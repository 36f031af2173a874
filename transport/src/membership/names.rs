//! Resolves addresses from text to socket addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{UdpSocket, lookup_host};
use tokio::task::JoinSet;

use crate::clock::Clock;
use crate::proto::membership::Address;

/// Names that are looked up at once. Count. A datagram to a further name is lost, as any datagram may be. As
/// many as seeds are kept.
const LOOKUPS_MAX: usize = 64;

/// Names whose addresses are kept. Count. Beyond that, all are forgotten and looked up again.
const KEPT_MAX: usize = 16 << 10;

/// Addresses of one name that datagrams are sent to. Count. A name may stand for many nodes, as a service of
/// Kubernetes does: some of them are enough to learn of all. One of them may be this node itself, which is
/// often the first.
const NUMBERS_MAX: usize = 16;

/// How long the result of a lookup is used. After that, the name is looked up again, as a host may move.
/// Meanwhile datagrams still go to the old address, since members may be up although the name server does not
/// answer.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// After how long a lookup without an answer is repeated.
const AGAIN_AFTER: Duration = Duration::from_secs(5);

/// Sends to numeric addresses at once, and to names once they are looked up.
pub(super) struct Names {
    clock: Clock,
    kept: BTreeMap<Address, (Vec<SocketAddr>, Duration)>,
    lookups: JoinSet<Option<Found>>,
}

/// The addresses of a name, with the datagram that waits for them and the addresses that it was sent to
/// already.
struct Found {
    name: Address,
    numbers: Vec<SocketAddr>,
    bytes: Vec<u8>,
    sent_to: Vec<SocketAddr>,
}

impl Names {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, kept: BTreeMap::new(), lookups: JoinSet::new() }
    }

    pub(super) fn send(&mut self, socket: &UdpSocket, to: Address, bytes: Vec<u8>) {
        if let Ok(number) = to.as_str().parse() {
            return transmit(socket, number, &bytes);
        }
        let (now, has_room) = (self.clock.now(), self.lookups.len() < LOOKUPS_MAX);
        let mut sent_to = Vec::new();
        if let Some((numbers, until)) = self.kept.get_mut(&to) {
            numbers.iter().for_each(|number| transmit(socket, *number, &bytes));
            sent_to.clone_from(numbers);
            if *until > now || !has_room {
                return;
            }
            *until = now + AGAIN_AFTER;
        } else if !has_room {
            return tracing::debug!(%to, "dropped a gossip datagram: too many DNS lookups are pending");
        }
        let is_ipv4 = socket.local_addr().is_ok_and(|address| address.is_ipv4());
        self.lookups.spawn(async move {
            let numbers = reachable(lookup_host(to.as_str()).await.ok()?, is_ipv4);
            (!numbers.is_empty()).then_some(Found { name: to, numbers, bytes, sent_to })
        });
    }

    /// Waits until a lookup ends, and sends the datagram that waits for it. Pends for ever if there is none.
    pub(super) async fn resolved(&mut self, socket: &UdpSocket) {
        match self.lookups.join_next().await {
            Some(Ok(Some(Found { name, numbers, bytes, sent_to }))) => {
                if self.kept.len() >= KEPT_MAX {
                    self.kept.clear();
                }
                let new = numbers.iter().filter(|number| !sent_to.contains(number));
                new.for_each(|number| transmit(socket, *number, &bytes));
                self.kept.insert(name, (numbers, self.clock.now() + KEPT_FOR));
            }
            Some(_) => {}
            None => std::future::pending().await,
        }
    }
}

/// The addresses that a socket of this kind can send to: those of its own kind. If there are none, an IPv6
/// socket sends to IPv4 addresses, which works unless the system forbids it.
fn reachable(found: impl Iterator<Item = SocketAddr>, is_ipv4: bool) -> Vec<SocketAddr> {
    let (mut own, others): (Vec<_>, Vec<_>) = found.partition(|number| number.is_ipv4() == is_ipv4);
    if own.is_empty() && !is_ipv4 {
        let mapped = |number: SocketAddr| match number {
            SocketAddr::V4(v4) => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            SocketAddr::V6(_) => number,
        };
        own = others.into_iter().map(mapped).collect();
    }
    own.truncate(NUMBERS_MAX);
    own
}

fn transmit(socket: &UdpSocket, to: SocketAddr, bytes: &[u8]) {
    if let Err(error) = socket.try_send_to(bytes, to) {
        // As if the datagram were lost on the way.
        tracing::trace!(%to, %error, "a datagram was not sent");
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;
    use crate::testing::PATIENCE;

    /// Goal: members that are known by name are reached while the name server does not answer.
    #[tokio::test]
    async fn an_old_number_is_used_until_there_is_a_new_one() {
        let (from, there) = (bound("127.0.0.1:0").await, bound("127.0.0.1:0").await);
        let (number, to) = (there.local_addr().unwrap(), Address::new("localhost:1").unwrap());
        from.writable().await.unwrap();
        let mut names = Names::new(Clock::start());
        names.kept.insert(to.clone(), (vec![number], Duration::ZERO));
        for sent in [b"one", b"two"] {
            names.send(&from, to.clone(), sent.to_vec());
            let mut bytes = [0; 3];
            timeout(PATIENCE, there.recv(&mut bytes)).await.unwrap().unwrap();
            assert_eq!(bytes, *sent);
        }
        assert_eq!(names.lookups.len(), 1, "not one for each");
    }

    /// Goal: datagrams to a name that stands for several nodes go to all of them, though the first may be the
    /// sender.
    #[test]
    fn all_addresses_of_a_name_are_sent_to_within_a_bound() {
        let numbers = |count: u8| (0..count).map(|last| ([10, 0, 0, last], 7).into());
        assert_eq!(reachable(numbers(4), true), numbers(4).collect::<Vec<_>>());
        assert_eq!(reachable(numbers(200), true).len(), NUMBERS_MAX);
    }

    #[tokio::test]
    async fn all_that_is_sent_to_a_new_name_goes_there() {
        let (from, there) = (bound("127.0.0.1:0").await, bound("127.0.0.1:0").await);
        from.writable().await.unwrap();
        let port = there.local_addr().unwrap().port();
        let to = Address::new(&format!("localhost:{port}")).unwrap();
        let (mut names, mut came) = (Names::new(Clock::start()), [0; 2]);
        (0..2).for_each(|sent| names.send(&from, to.clone(), vec![sent]));
        for at in 0..2 {
            timeout(PATIENCE, names.resolved(&from)).await.unwrap();
            timeout(PATIENCE, there.recv(&mut came[at..])).await.unwrap().unwrap();
        }
        came.sort_unstable();
        assert_eq!(came, [0, 1]);
    }

    #[tokio::test]
    async fn a_socket_of_ipv6_sends_to_names_with_ipv4_only() {
        let number = |text: &str| text.parse::<SocketAddr>().unwrap();
        let (v4, v6) = (number("127.0.0.1:7"), number("[::1]:7"));
        assert_eq!(reachable([v4, v6].into_iter(), false), [v6]);
        assert_eq!(reachable([v6, v4].into_iter(), true), [v4]);
        assert_eq!(reachable([v4].into_iter(), false), [number("[::ffff:127.0.0.1]:7")]);
        assert_eq!(reachable([v6].into_iter(), true), []);
    }

    async fn bound(address: &str) -> UdpSocket {
        UdpSocket::bind(address).await.unwrap()
    }
}
