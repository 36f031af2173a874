//! One binary, with only its environment changed: alone, on three voters, and on databases.

use std::cell::{Cell, RefCell};
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use starlings::until;
use tokio::time::sleep;

use crate::common::{COOKIE, DEADLINE, Service, passes, request};
use crate::servers::{self, PostgresServer, Process, free_address};

const NAMES: [&str; 3] = ["a@localhost", "b@localhost", "c@localhost"];
const SHORT_GRACE: (&str, &str) = ("GRACE_PERIOD", "12");

/// How often the load balancer probes, and each client sends a request.
const INTERVAL: Duration = Duration::from_millis(20);

struct Cluster {
    services: [Service; 3],
    addresses: [SocketAddr; 3],
}

impl Cluster {
    fn new() -> Self {
        let services = NAMES.map(|_| Service::new("counters"));
        Self { services, addresses: NAMES.map(|_| free_address()) }
    }

    fn start(&mut self, index: usize, variables: &[(&str, &str)]) -> &mut Service {
        let listen = self.addresses[index].to_string();
        let own = [("NODE", NAMES[index]), ("LISTEN", &listen), ("COOKIE", COOKIE)];
        self.services[index].start(&[&own, variables].concat())
    }

    async fn start_all(&mut self, variables: &[(&str, &str)]) {
        (0..3).for_each(|index| _ = self.start(index, variables));
        join_all(self.services.iter().map(Service::ready)).await;
    }

    fn hosts(&self) -> String {
        format!("hosts:{}", self.addresses.map(|it| it.to_string()).join(","))
    }

    /// Restarts each node while clients count through the nodes that are ready. Every request must add exactly one.
    async fn roll_under_load(&mut self, variables: &[(&str, &str)]) {
        let targets = self.services.each_ref().map(|it| (it.probes, it.http));
        let ready = RefCell::new(targets.map(|(_, http)| http).to_vec());
        let (is_over, answered) = (Cell::new(false), Cell::new(0));
        let balancer = async {
            while !is_over.get() {
                let probes =
                    targets.map(async |(at, http)| passes(at, "ready").await.then_some(http));
                let found = join_all(probes).await;
                ready.replace(found.into_iter().flatten().collect());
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

async fn keeps_its_count(variables: &[(&str, &str)]) {
    let mut service = Service::new("counters");
    for count in ["1", "2"] {
        service.start(&[&[SHORT_GRACE], variables].concat()).ready().await;
        assert_eq!(add(&service).await, count);
        service.stop().await;
    }
}

#[tokio::test]
#[ignore = "second stage"]
async fn alone_it_keeps_its_state_in_a_local_folder() {
    keeps_its_count(&[]).await;
}

#[tokio::test]
#[ignore = "second stage"]
async fn it_keeps_its_state_in_redis() {
    let Some(server) = Process::durable_redis().await else { return };
    keeps_its_count(&[("STORE", &format!("redis://{}", server.address))]).await;
}

#[tokio::test]
#[ignore = "second stage"]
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
    variables.extend([("TLS_CERT", "node.pem"), ("TLS_KEY", "node.pem"), ("TLS_CA", "ca.pem")]);
    cluster.start_all(&variables).await;
    // The restart is also the first round of rotating the cookie.
    variables.push(("COOKIE_FILE", "old, new"));
    cluster.roll_under_load(&variables).await;
}

#[tokio::test]
#[ignore = "second stage"]
async fn a_rolling_restart_on_postgres_fails_no_request() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let (mut cluster, url) = (Cluster::new(), servers::url(server.address));
    cluster.start_all(&[("STORE", &url)]).await;
    cluster.roll_under_load(&[("STORE", &url)]).await;
}

#[tokio::test]
#[ignore = "second stage"]
async fn a_rollout_with_a_wrong_setting_stops_at_its_first_node() {
    let mut cluster = Cluster::new();
    let (hosts, voters) = (cluster.hosts(), NAMES.join(","));
    let right = [("DISCOVER", &*hosts), ("VOTERS", &voters), ("STORE", "./data"), SHORT_GRACE];
    cluster.start_all(&right).await;
    assert_eq!(add(&cluster.services[0]).await, "1");
    cluster.services[0].stop().await;
    for wrong in [("VOTERS", ""), ("STORE", ""), ("NODE", "d@localhost"), ("DISCOVER", "")] {
        cluster.start(0, &[&right[..], &[wrong]].concat()).exits(1, "has failed").await;
    }
    let service =
        cluster.start(0, &[&right[..], &[("COOKIE", "another s3cret, unknown")]].concat());
    service.logs("the service is waiting to start").await;
    assert!(!passes(service.probes, "ready").await);
    service.stop().await;
    cluster.start(0, &right).ready().await;
    assert_eq!(add(&cluster.services[0]).await, "2");
}

#[tokio::test]
#[ignore = "second stage"]
async fn a_start_waits_out_an_outage_of_postgres_and_keeps_jobs_there() {
    let Some(server) = PostgresServer::start_empty().await else { return };
    let (mut service, url) = (Service::new("jobs"), servers::url(server.address));
    service
        .start(&[("STORE", &url.replace(servers::PASSWORD, "wrong"))])
        .exits(1, "password")
        .await;
    server.kill().await;
    service.start(&[("STORE", &url), SHORT_GRACE]).logs("observer started").await;
    assert!(passes(service.probes, "live").await);
    assert!(!passes(service.probes, "ready").await);
    server.boot().await;
    service.ready().await;
    service.logs("the job has run").await;
    service.stop().await;
}

#[tokio::test]
#[ignore = "second stage"]
async fn jobs_beside_redis_need_a_folder_for_the_tables() {
    let Some(server) = Process::durable_redis().await else { return };
    let (mut service, url) = (Service::new("jobs"), format!("redis://{}", server.address));
    service.start(&[("STORE", &url)]).exits(1, "set STARLINGS_TABLES to a folder").await;
    service.start(&[("STORE", &url), ("TABLES", "./data")]).logs("the job has run").await;
}
