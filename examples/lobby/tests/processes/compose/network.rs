//! A network like that of a Compose project: a bridge, and a DNS server that lists the running replicas.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::Command;

use starlings_fixtures::skip;

use super::files;
use crate::containers::{Containers, ip};
use crate::dnsmasq::Dnsmasq;
use crate::has;

/// The number in the address of the test itself, and of its DNS server.
const HOST: usize = 9;

/// Set in the process that runs a test in its own network namespace.
const IS_INSIDE: &str = "LOBBY_TEST_IS_INSIDE";

#[derive(Clone, Copy, PartialEq)]
pub enum Family {
    V4,
    V6,
}

pub struct Network {
    pub family: Family,
    dns: Dnsmasq,
    namespaces: Containers,
}

/// Runs the calling test again in a new network namespace, so that its sockets reach only the network that it makes.
pub fn in_own_network(test: impl FnOnce()) {
    if std::env::var_os(IS_INSIDE).is_some() {
        return test();
    }
    if !Dnsmasq::is_here() || !has("curl") {
        return;
    }
    let unshared = Command::new("unshare").args(["--net", "--uts", "--mount", "true"]).output();
    if !unshared.as_ref().is_ok_and(|output| output.status.success()) {
        return skip(format!("no namespaces here: {unshared:?}"));
    }

    let mut command = Command::new("unshare");
    command.arg("--net").arg(std::env::current_exe().unwrap()).env(IS_INSIDE, "1");
    let output =
        command.args(["--exact", std::thread::current().name().unwrap()]).output().unwrap();
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && report.contains("ok. 1 passed"), "{report}");
}

impl Family {
    pub fn address(self, number: usize) -> IpAddr {
        match self {
            Self::V4 => Ipv4Addr::new(10, 215, 0, number as u8).into(),
            Self::V6 => Ipv6Addr::new(0xfd00, 0x215, 0, 0, 0, 0, 0, number as u16).into(),
        }
    }

    /// The arguments of `ip address add`. With `nodad`, an address can be used at once.
    fn assignment(self, number: usize) -> String {
        match self {
            Self::V4 => format!("{}/24", self.address(number)),
            Self::V6 => format!("{}/64 nodad", self.address(number)),
        }
    }
}

impl Network {
    pub fn new(family: Family) -> Self {
        let namespaces = Containers::start(|replica| family.assignment(replica)).unwrap();
        let bridge = &namespaces.0[0];
        ip(&format!("link add eth up type veth peer name host netns {bridge}")).unwrap();
        namespaces.add_port("host").unwrap();
        ip(&format!("address add {} dev eth", family.assignment(HOST))).unwrap();
        ip("link set lo up").unwrap();

        // Docker's answers may be cached for ten minutes.
        let options = ["--local=/#/", "--local-ttl=600"];
        let address = format!("{}:53", family.address(HOST));
        let dns = Dnsmasq::start_by(Command::new("dnsmasq"), address, "", &options);
        let connect = || std::net::TcpStream::connect((family.address(HOST), 53));
        crate::until(connect, Result::is_ok).unwrap();
        Self { family, dns, namespaces }
    }

    pub fn namespace(&self, replica: usize) -> &str {
        &self.namespaces.0[replica]
    }

    pub fn resolv_conf(&self) -> String {
        format!("nameserver {}\noptions ndots:0\n", self.family.address(HOST))
    }

    /// Lists these replicas in DNS, whether or not they are healthy. The addresses of the others vanish.
    pub fn attach_only(&self, replicas: &[usize]) {
        for replica in 1..self.namespaces.0.len() {
            let state = if replicas.contains(&replica) { "up" } else { "down" };
            ip(&format!("-n {} link set c{replica} {state}", self.namespace(0))).unwrap();
        }

        let record = |replica| format!("{} {}\n", self.family.address(replica), files::service());
        self.dns.set(&replicas.iter().copied().map(record).collect::<String>());
    }
}
