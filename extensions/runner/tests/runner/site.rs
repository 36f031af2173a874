//! The hosts h1 to h4 of the manual, with the settings of the systemd unit and TLS, and an operator who types commands.
//!
//! Settings and commands come from the files that users read. Only addresses and folders are replaced.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use futures_util::future::join_all;
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address};
use tokio::process::Command;
use tokio::time::timeout;

use crate::common::{Service, request};

const UNIT: &str = include_str!("../../../../examples/systemd/shop.service");
const SECURITY: &str = include_str!("../../../../docs/security.md");
const RUNNING: &str = include_str!("../../../../docs/running.md");
const OPERATING: &str = include_str!("../../../../docs/operating-tables.md");

pub(crate) const VOTERS: [usize; 3] = [1, 2, 3];

pub(crate) struct Site {
    services: [Service; 4],
    addresses: [SocketAddr; 4],
    /// The operator's changes to the unit, by the names of the variables without their prefix.
    changes: BTreeMap<String, String>,
    /// The value that the counter must have.
    pub(crate) count: u32,
}

/// Returns the manual's first command of the shell that contains these words.
pub(crate) fn manual(words: &str) -> &'static str {
    let pieces = [RUNNING, OPERATING].into_iter().flat_map(|page| page.split(['\n', '`']));
    let mut commands = pieces.map(str::trim).filter(|piece| piece.starts_with("starlings "));
    commands.find(|command| command.contains(words)).unwrap()
}

/// Returns the first script on the page about security that contains these words.
pub(crate) fn script(words: &str) -> &'static str {
    let mut scripts = SECURITY.split("```").filter_map(|block| block.strip_prefix("sh\n"));
    scripts.find(|script| script.contains(words)).unwrap()
}

impl Site {
    /// Gives each host its cookie and certificate, and starts nothing.
    pub(crate) async fn new() -> Self {
        let site = Self {
            services: [(); 4].map(|()| Service::new("counters")),
            addresses: [(); 4].map(|()| free_address()),
            changes: BTreeMap::new(),
            count: 0,
        };

        site.run(script("> cookie")).await;
        site.distribute("cookie");
        site.issue_certificates(".").await;
        site
    }

    /// Performs the first start of the three voters.
    pub(crate) async fn running() -> Self {
        let mut site = Self::new().await;
        site.create(&VOTERS).await;
        site
    }

    pub(crate) async fn create(&mut self, hosts: &[usize]) {
        self.launch(hosts);
        join_all(hosts.iter().map(|host| self.host(*host).logs(" init`"))).await;
        self.run(manual(" init")).await;
        join_all(hosts.iter().map(|host| self.host(*host).ready())).await;
        self.counts(1).await;
    }

    /// Creates a CA, and puts its files and a certificate into this folder of each host.
    pub(crate) async fn issue_certificates(&self, folder: &str) {
        let both = script("ca.key");
        let (authority, certificate) = both.split_at(both.rfind("openssl genpkey").unwrap());
        self.run(&format!("mkdir -p {folder}; cd {folder}; {authority}")).await;
        self.distribute(&format!("{folder}/ca.key"));
        self.distribute(&format!("{folder}/ca.pem"));

        for host in 1..=4 {
            let commands = certificate.replace("h1.example.org", &format!("h{host}"));
            self.run_on(host, &format!("cd {folder}; {commands}")).await.unwrap();
        }
    }

    /// Copies a file of h1 to the other hosts.
    pub(crate) fn distribute(&self, name: &str) {
        for host in 2..=4 {
            let target = self.file(host, name);
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(self.file(1, name), target).unwrap();
        }
    }

    pub(crate) fn host(&self, host: usize) -> &Service {
        &self.services[host - 1]
    }

    pub(crate) fn file(&self, host: usize, name: &str) -> PathBuf {
        self.host(host).path().join(name)
    }

    /// Sets a variable for later starts and commands.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.changes.insert(name.to_owned(), value.to_owned());
    }

    pub(crate) fn launch(&mut self, hosts: &[usize]) {
        for host in hosts {
            let variables = self.variables(*host);
            let pairs: Vec<_> = variables.iter().map(|(name, value)| (&**name, &**value)).collect();
            self.services[host - 1].start(&pairs);
        }
    }

    pub(crate) async fn start(&mut self, hosts: &[usize]) {
        self.launch(hosts);
        join_all(hosts.iter().map(|host| self.host(*host).ready())).await;
    }

    pub(crate) async fn stop(&mut self, hosts: &[usize]) {
        let chosen = self.services.iter_mut().zip(1..).filter(|(_, host)| hosts.contains(host));
        join_all(chosen.map(|(service, _)| service.stop())).await;
    }

    /// Kills a node, and removes its tables file.
    pub(crate) async fn lose(&mut self, host: usize) {
        self.services[host - 1].kill().await;
        fs::remove_file(self.file(host, "data/starlings.tables")).unwrap();
    }

    /// Waits for any failover, and checks that the counter continues from its expected value.
    pub(crate) async fn counts(&mut self, host: usize) {
        let service = self.host(host);
        let is_served = async || request(service.http, "GET /visits").await.is_ok();
        assert!(until(DEADLINE, is_served).await.is_ok(), "{}", service.log());

        let count = request(service.http, "POST /visits").await;
        assert_eq!(count, Ok((self.count + 1).to_string()), "{}", service.log());
        self.count += 1;
    }

    /// Runs commands on h1, which must succeed.
    pub(crate) async fn run(&self, commands: &str) {
        assert_eq!(self.run_on(1, commands).await, Ok(()), "{commands}\n{}", self.host(1).log());
    }

    /// Repeats a command that is refused until the cluster has noticed a failure or a change.
    pub(crate) async fn insist(&self, command: &str) {
        if until(DEADLINE, async || self.run_on(1, command).await.is_ok()).await.is_err() {
            self.run(command).await;
        }
    }

    pub(crate) async fn refuses(&self, command: &str, text: &str) {
        let error = self.run_on(1, command).await.unwrap_err();
        assert!(error.contains(text), "{command}: {error}");
    }

    /// Runs commands with all the service's variables, as in a pod. A failure has their standard error.
    pub(crate) async fn run_on(&self, host: usize, commands: &str) -> Result<(), String> {
        let script = format!("starlings() {{ \"$0\" \"$@\"; }}; {}", self.localize(commands));
        let mut shell = Command::new("sh");
        shell.args(["-ec", &script]).arg(starlings_processes::binary::starlings());
        shell.current_dir(self.host(host).path()).stdin(Stdio::null()).kill_on_drop(true);
        for (name, value) in self.variables(host) {
            shell.env(format!("STARLINGS_{name}"), value);
        }

        let output = timeout(DEADLINE, shell.output()).await.unwrap().unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    }

    fn variables(&self, host: usize) -> BTreeMap<String, String> {
        let unit = UNIT.replace("0.0.0.0", "%l").replace("%l", &format!("h{host}"));
        let unit = self.localize(&unit.replace("/run/credentials/shop.service", "."));
        let settings = unit
            .lines()
            .filter_map(|line| line.split_once("Environment=STARLINGS_")?.1.split_once('='));

        let mut variables: BTreeMap<_, _> =
            settings.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        variables.insert("OBSERVER".to_owned(), self.host(host).probes.to_string());
        variables.insert("NAMES".to_owned(), "off".to_owned());
        variables.extend(self.changes.clone());
        variables
    }

    fn localize(&self, text: &str) -> String {
        let mut text = text.replace("/var/lib/shop", "./data");
        for (address, host) in self.addresses.iter().zip(1..) {
            text = text.replace(&format!("h{host}:4040"), &address.to_string());
        }
        text
    }
}
