//! One binary, with only its environment changed: alone, on three voters, and on databases.

use std::cell::{Cell, RefCell};
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use starlings::until;
use starlings_fixtures::{DEADLINE, free_address};
use starlings_postgres::internal::PostgresForRunner as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::common::{COOKIE, Service, date_in, passes, request};
use crate::servers::{self, PostgresServer, Process};

const NAMES: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];
const OTHER_COOKIE: Variable<'_> = ("COOKIE", "another s3cret, unknown");
const EMPTY: &str = "the database has no data of Starlings";

type Variable<'a> = (&'a str, &'a str);

/// How often the load balancer probes, and each client sends a request.
const INTERVAL: Duration = Duration::from_millis(20);

struct Cluster {
    services: [Service; 3],
    addresses: [SocketAddr; 3],
}

impl Cluster {
    fn new() -> Self {
        Self::of("counters")
    }

    fn of(program: &'static str) -> Self {
        let services = NAMES.map(|_| Service::new(program));
        Self { services, addresses: NAMES.map(|_| free_address()) }
    }

    fn start(&mut self, index: usize, variables: &[(&str, &str)]) -> &mut Service {
        let listen = self.addresses[index].to_string();
        let own = [("NODE", NAMES[index]), ("LISTEN", &listen), ("COOKIE", COOKIE)];
        self.services[index].start(&[&own, variables].concat())
    }

    /// Starts all nodes for the first time.
    async fn start_all(&mut self, variables: &[(&str, &str)]) {
        let tomorrow = date_in(1);
        let variables = [variables, &[("CREATE_UNTIL", &tomorrow)]].concat();
        (0..3).for_each(|index| _ = self.start(index, &variables));
        join_all(self.services.iter().map(Service::ready)).await;
    }

    /// Returns whether the shell's `init` succeeds on a node.
    async fn init(&self, index: usize) -> bool {
        let mut shell = tokio::process::Command::new(starlings_processes::binary::starlings());
        shell.env_clear().env("STARLINGS_COOKIE", COOKIE).env("STARLINGS_NAMES", "off");
        shell.args(["attach", &self.addresses[index].to_string(), "init"]);
        shell.status().await.unwrap().success()
    }

    fn hosts(&self) -> String {
        format!("hosts:{}", self.addresses.map(|it| it.to_string()).join(","))
    }

    /// Restarts the first node with each wrong setting. It must exit with the given text, or else wait without becoming
    /// ready. The other nodes keep counting meanwhile.
    async fn roll_out_wrong_settings(
        &mut self,
        right: &[Variable<'_>],
        exiting: &[(Variable<'_>, &str)],
        waiting: &[Variable<'_>],
    ) {
        self.start_all(right).await;
        assert_eq!(add(&self.services[0]).await, "1");
        self.services[0].stop().await;
        for (wrong, text) in exiting {
            self.start(0, &[right, &[*wrong]].concat()).exits(1, text).await;
        }
        for (wrong, count) in waiting.iter().zip(2..) {
            self.start(0, &[right, &[*wrong]].concat()).logs("is waiting to start").await;
            assert_eq!(add(&self.services[1]).await, count.to_string());
            assert!(!passes(self.services[0].probes, "ready").await, "{wrong:?}");
            self.services[0].stop().await;
        }
        self.start(0, right).ready().await;
        assert_eq!(add(&self.services[0]).await, (waiting.len() + 2).to_string());
    }

    /// Restarts each node while clients count through the nodes that are ready. Every request must add exactly one.
    async fn roll_under_load(&mut self, variables: &[(&str, &str)]) {
        let targets = self.services.each_ref().map(|it| (it.probes, it.http));
        let ready = RefCell::new(targets.map(|(_, http)| http).to_vec());
        let (is_over, answered) = (Cell::new(false), Cell::new(0));
        let balancer = async {
            let mut failed_rounds = 0;
            while !is_over.get() {
                let probes =
                    targets.map(async |(at, http)| passes(at, "ready").await.then_some(http));
                let found: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
                // A stall of the machine can make all probes time out once.
                if found.is_empty() {
                    failed_rounds += 1;
                    assert!(failed_rounds < 3, "no node is ready");
                } else {
                    failed_rounds = 0;
                    ready.replace(found);
                }
                sleep(INTERVAL).await;
            }
        };
        let client = async |client: usize| {
            for turn in (0..usize::MAX).take_while(|_| !is_over.get()) {
                let address = ready.borrow()[(turn + client) % ready.borrow().len()];
                let count = request(address, &format!("POST /{client}-{}", turn % 8)).await;
                assert_eq!(count, Ok((turn / 8 + 1).to_string()));
                answered.set(answered.get() + 1);
                sleep(INTERVAL).await;
            }
        };
        let rollout = async {
            for index in 0..=3 {
                let goal = answered.get() + 100;
                until(DEADLINE, async || answered.get() >= goal).await.unwrap();
                if let Some(service) = self.services.get_mut(index) {
                    service.stop().await;
                    self.start(index, variables).ready().await;
                }
            }
            is_over.set(true);
        };
        tokio::join!(balancer, join_all((0..4).map(client)), rollout);
    }
}

async fn add(service: &Service) -> String {
    request(service.http, "POST /visits").await.unwrap()
}

/// Waits until the readiness probe names a cause in the store, and checks the metric.
async fn until_held_back(service: &Service, cause: &str) {
    let probe = || request(service.probes, "GET /health/ready");
    let named = until(DEADLINE, async || probe().await.is_err_and(|text| text.contains(cause)));
    assert!(named.await.is_ok(), "{:?}", probe().await);

    let metrics = request(service.probes, "GET /metrics").await.unwrap();
    let series = metrics.lines().find(|line| line.starts_with("starlings_held_back"));
    assert!(series.unwrap().contains("kind=\"Store\"} 1"), "{series:?}");
}

#[tokio::test]
async fn alone_it_keeps_its_state_in_a_local_folder() {
    let mut service = Service::new("counters");
    for count in ["1", "2"] {
        service.start(&[]).ready().await;
        assert_eq!(add(&service).await, count);
        service.stop().await;
    }
}

#[tokio::test]
async fn it_keeps_its_state_in_redis_and_refuses_another_or_an_emptied_database() {
    let Some(server) = Process::durable_redis().await else { return };
    let (mut cluster, url) = (Cluster::new(), format!("redis://{}", server.address));
    let misleading = format!("valkey://{}?db=2", server.address);
    cluster.start(0, &[("STORE", &misleading)]).exits(1, "remove the parameter `db`").await;
    let service = cluster.start(0, &[("STORE", &url), ("CREATE_UNTIL", &date_in(1))]);
    service.ready().await;
    assert_eq!(add(service).await, "1");
    service.stop().await;
    for _ in 0..2 {
        let service = cluster.start(0, &[("STORE", &format!("{url}/1"))]);
        until_held_back(service, EMPTY).await;
        service.stop().await;
    }
    cluster.start(0, &[("STORE", &url.replace("redis:", "valkey:"))]).ready().await;
    assert_eq!(add(&cluster.services[0]).await, "2");

    // The running node's next renewal writes to the emptied server.
    let mut client = TcpStream::connect(server.address).await.unwrap();
    client.write_all(b"FLUSHALL\r\n").await.unwrap();
    client.read_exact(&mut [0; b"+OK\r\n".len()]).await.unwrap();
    let mut answer = [0; 4];
    while answer != *b":1\r\n" {
        sleep(INTERVAL).await;
        client.write_all(b"EXISTS starlings:meta\r\n").await.unwrap();
        client.read_exact(&mut answer).await.unwrap();
    }
    cluster.services[0].kill().await;
    until_held_back(cluster.start(0, &[("STORE", &url)]), EMPTY).await;
    assert!(cluster.init(0).await);
    cluster.services[0].ready().await;
    assert_eq!(add(&cluster.services[0]).await, "1");
}

#[tokio::test]
async fn a_rolling_restart_of_three_voters_with_tls_fails_no_request() {
    let mut cluster = Cluster::new();
    let (authority_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let root = authority.self_signed(&authority_key).unwrap().pem();
    let own = CertificateParams::new(["localhost".to_owned()]).unwrap();
    let own = own.signed_by(&key, &Issuer::new(authority, authority_key)).unwrap().pem();
    for service in &cluster.services {
        fs::write(service.path().join("ca.pem"), &root).unwrap();
        fs::write(service.path().join("node.pem"), own.clone() + &key.serialize_pem()).unwrap();
        fs::write(service.path().join("old"), format!("{COOKIE}\n")).unwrap();
        fs::write(service.path().join("new"), "the next s3cret of these tests").unwrap();
    }
    let (hosts, voters) = (cluster.hosts(), NAMES.join(","));
    let mut variables = vec![("DISCOVER", &*hosts), ("VOTERS", &voters), ("STORE", "./data")];
    variables.extend([("TLS_CERT_FILE", "node.pem"), ("TLS_KEY_FILE", "node.pem")]);
    variables.push(("TLS_CA_FILE", "ca.pem"));
    // The last node starts with the wrong authority, and joins once it has reloaded the right one.
    let [authorities, log] = ["ca.pem", "log"].map(|name| cluster.services[2].path().join(name));
    let stranger = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap();
    fs::write(&authorities, stranger.cert.pem()).unwrap();
    tokio::join!(cluster.start_all(&variables), async {
        let is_waiting =
            async || fs::read_to_string(&log).is_ok_and(|it| it.contains("waiting to"));
        until(DEADLINE, is_waiting).await.unwrap();
        fs::write(&authorities, &root).unwrap();
    });
    // The restart is also the first round of rotating the cookie.
    variables.push(("COOKIE_FILE", "old, new"));
    cluster.roll_under_load(&variables).await;
}

#[tokio::test]
async fn a_rolling_restart_on_postgres_fails_no_request() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let (mut cluster, url) = (Cluster::new(), servers::url(server.address));
    cluster.start_all(&[("STORE", &url)]).await;
    cluster.roll_under_load(&[("STORE", &url)]).await;
}

#[tokio::test]
async fn a_rollout_of_voters_with_a_wrong_setting_stops_at_its_first_node() {
    let mut cluster = Cluster::new();
    let (hosts, voters) = (cluster.hosts(), NAMES.join(","));
    let right = [("DISCOVER", &*hosts), ("VOTERS", &voters), ("STORE", "./data")];
    let exiting = [
        (("VOTERS", ""), "VOTERS must"),
        (("STORE", ""), "STORE must"),
        (("STORE", "./dtaa"), "which must exist"),
        (("NODE", "d@localhost"), "belongs to the node"),
        (("DISCOVER", ""), "DISCOVER must"),
    ];
    let waiting = [OTHER_COOKIE, ("VOTERS", "a@localhost,b@localhost,d@localhost")];
    cluster.roll_out_wrong_settings(&right, &exiting, &waiting).await;
}

#[tokio::test]
async fn a_rollout_on_postgres_with_a_wrong_setting_stops_at_its_first_node() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    server.client().await.execute("create database other", &[]).await.unwrap();
    let url = servers::url(server.address);
    let other = format!("{}other", url.strip_suffix("postgres").unwrap());
    let wrong_password = url.replace(servers::PASSWORD, "wrong");
    let exiting = [(("STORE", &*wrong_password), "password"), (("STORE", ""), "STORE must")];
    let waiting = [OTHER_COOKIE, ("STORE", "./data"), ("STORE", &other)];
    Cluster::new().roll_out_wrong_settings(&[("STORE", &url)], &exiting, &waiting).await;
}

#[tokio::test]
async fn an_empty_database_is_created_only_by_one_init() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let (mut cluster, url) = (Cluster::new(), servers::url(server.address));
    until_held_back(cluster.start(0, &[("STORE", &url)]), "with STARLINGS_COPY_TO").await;
    assert!(server.store().is_new().await.unwrap());

    until_held_back(cluster.start(1, &[("STORE", &url)]), EMPTY).await;
    let (first, second) = tokio::join!(cluster.init(0), cluster.init(1));
    assert_ne!(first, second);
    join_all(cluster.services[..2].iter().map(Service::ready)).await;
}

#[tokio::test]
async fn a_start_waits_out_an_outage_of_postgres_and_keeps_jobs_there() {
    let Some(server) = PostgresServer::start().await else { return };
    let (mut cluster, url) = (Cluster::of("jobs"), servers::url(server.address));
    server.kill().await;
    let service = cluster.start(0, &[("STORE", &url)]);
    service.logs("observer started").await;
    assert!(passes(service.probes, "live").await);
    assert!(!passes(service.probes, "ready").await);
    server.boot().await;
    service.ready().await;
    service.logs("the job has run").await;
    service.stop().await;
}

/// The tests enable the feature `jobs`, which alone must not move the jobs.
#[tokio::test]
async fn jobs_stay_in_the_tables_beside_postgres_unless_the_program_moves_them() {
    let Some(server) = PostgresServer::start().await else { return };
    let (mut cluster, url) = (Cluster::of("jobs_in_tables"), servers::url(server.address));
    cluster.start(0, &[("STORE", &url)]).exits(1, "set STARLINGS_TABLES to a folder").await;
    let tables = [("TABLES", "./data"), ("VOTERS", NAMES[0]), ("CREATE_UNTIL", &date_in(1))];
    cluster.start(0, &[&[("STORE", &*url)], &tables[..]].concat()).ready().await;
    assert_eq!(server.number("select count(*) from starlings.jobs").await, 0);
}
