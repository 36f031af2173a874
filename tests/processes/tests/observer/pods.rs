//! The pods of `examples/kubernetes`, run as processes under a stand-in for the kubelet and the Service.
//!
//! The stand-in reads paths, periods and thresholds from `shop.yaml`. It is harsher than Kubernetes in one respect: a
//! terminating pod keeps receiving requests until its readiness probe has failed.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use starlings_fixtures::free_address;

use crate::programs::Process;
use crate::until;
use starlings_fixtures::http::get;

const SPEC: &str = include_str!("../../../../examples/kubernetes/shop.yaml");

/// Returns the value of `key` on the first line of the spec that contains `word`.
fn spec(word: &str, key: &str) -> &'static str {
    let line = SPEC.lines().find(|line| line.contains(word)).unwrap();
    line.split_once(&format!("{key}: "))
        .unwrap()
        .1
        .split([',', '}'])
        .next()
        .unwrap()
        .trim_matches('"')
}

/// Forwards one pod's connections to another. While it is cut, it drops all data but closes no connection.
struct Cable {
    address: String,
    target: Arc<Mutex<String>>,
    is_cut: Arc<AtomicBool>,
}

impl Cable {
    fn new(carries_sessions: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let cable = Self {
            address: listener.local_addr().unwrap().to_string(),
            target: Arc::default(),
            is_cut: Arc::default(),
        };
        let (target, is_cut) = (Arc::clone(&cable.target), Arc::clone(&cable.is_cut));
        thread::spawn(move || {
            for mut near in listener.incoming().flatten() {
                // A hello to a node at `nowhere` only asks for the name of the node that listens.
                let Ok(hello) = read_hello(&mut near) else { continue };
                if !carries_sessions && !String::from_utf8_lossy(&hello).contains("@nowhere") {
                    continue;
                }
                let Ok(mut far) = TcpStream::connect(target.lock().unwrap().clone()) else {
                    continue;
                };
                if !is_cut.load(SeqCst) {
                    let _ = io::Write::write_all(&mut far, &hello);
                }
                for (from, to) in
                    [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)]
                {
                    let is_cut = Arc::clone(&is_cut);
                    thread::spawn(move || carry(from, to, &is_cut));
                }
            }
        });
        cable
    }
}

/// Returns the first message of a connection, with its length.
fn read_hello(from: &mut impl io::Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_le_bytes(length) as usize];
    from.read_exact(&mut body)?;
    Ok([&length[..], &body].concat())
}

fn carry(mut from: TcpStream, mut to: TcpStream, is_cut: &AtomicBool) -> io::Result<()> {
    let mut piece = [0; 4096];
    to.set_nodelay(true)?;
    while let Ok(len @ 1..) = io::Read::read(&mut from, &mut piece) {
        if !is_cut.load(SeqCst) {
            io::Write::write_all(&mut to, &piece[..len])?;
        }
    }
    if is_cut.load(SeqCst) { Ok(()) } else { to.shutdown(Shutdown::Write) }
}

/// What the probes of a pod have found.
#[derive(Debug, Default)]
struct Status {
    observer: String,
    http: String,
    is_ready: AtomicBool,
    /// The number of liveness probes that have passed.
    lives: AtomicU32,
    /// Whether the kubelet would have restarted the pod, or removed it from the Service, before it was told to terminate.
    has_failed: AtomicBool,
    is_ending: AtomicBool,
}

/// Probes a pod until it is dropped.
fn probe(
    kind: &'static str,
    status: &Arc<Status>,
    on_outcome: fn(&Status, bool) -> bool,
) -> thread::JoinHandle<()> {
    let (status, number) =
        (Arc::downgrade(status), move |key| spec(kind, key).parse::<u64>().unwrap());
    thread::spawn(move || {
        let mut failures = 0;
        while let Some(status) = status.upgrade() {
            failures =
                if get(&status.observer, spec(kind, "path")).0 == 200 { 0 } else { failures + 1 };
            let is_decided = failures == 0 || failures >= number("failureThreshold");
            if is_decided && !on_outcome(&status, failures == 0) {
                return;
            }
            drop(status);
            thread::park_timeout(Duration::from_secs(number("periodSeconds")));
        }
    })
}

struct Pods {
    /// A cable from each pod to each pod. A pod advertises the address of its cable to itself, which carries no sessions.
    cables: [[Cable; 3]; 3],
    /// Has the cookie, and a volume for each pod.
    folder: tempfile::TempDir,
    running: Vec<Process>,
    statuses: Arc<Mutex<Vec<Arc<Status>>>>,
}

impl Pods {
    fn new() -> Self {
        let cables = [0, 1, 2].map(|from| [0, 1, 2].map(|to| Cable::new(from != to)));
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("cookie"), "the cookie of the pods").unwrap();
        let mut pods = Self { cables, folder, running: Vec::new(), statuses: Arc::default() };
        assert_eq!(spec("podManagementPolicy", "podManagementPolicy"), "Parallel");
        let statuses = [0, 1, 2].map(|pod| pods.start(pod, "always"));
        statuses.into_iter().for_each(|status| pods.until_ready(status));
        pods.until_peers([2, 2, 2]);
        pods
    }

    fn start(&mut self, pod: usize, create: &str) -> Arc<Status> {
        let others = (0..3).filter(|other| *other != pod);
        let places: Vec<_> = others.map(|other| &*self.cables[pod][other].address).collect();
        let [listen, observer, http] = [(); 3].map(|()| free_address().to_string());
        std::fs::create_dir_all(self.folder.path().join(pod.to_string())).unwrap();
        let variables = [
            ("NODE", &*spec("STARLINGS_NODE", "value").replace("$(POD)", &format!("shop-{pod}"))),
            ("VOTERS", spec("STARLINGS_VOTERS", "value")),
            ("GRACE_PERIOD", spec("STARLINGS_GRACE_PERIOD", "value")),
            ("STORE", &format!("./{pod}")),
            ("CREATE", create),
            ("COOKIE_FILE", "cookie"),
            ("LISTEN", &listen),
            ("OBSERVER", &observer),
            ("NAMES", "off"),
            ("ADVERTISE", &self.cables[pod][pod].address),
            ("DISCOVER", &format!("hosts:{}", places.join(","))),
        ]
        .map(|(name, value)| (format!("STARLINGS_{name}"), value.to_owned()));
        let mut command = Command::new(env!("CARGO_BIN_EXE_pod"));
        command.env_clear().envs(variables).env("HTTP", &http).current_dir(&self.folder);
        self.cables.iter().for_each(|from| from[pod].target.lock().unwrap().clone_from(&listen));
        let process = Process(command.stderr(Stdio::null()).spawn().unwrap());
        self.running.splice(pod..self.running.len().min(pod + 1), [process]);
        Arc::new(Status { observer, http, ..Status::default() })
    }

    /// Probes a pod, and adds it to the Service once it is ready.
    fn until_ready(&self, status: Arc<Status>) {
        probe("startupProbe", &status, |status, holds| {
            status.has_failed.store(!holds, SeqCst);
            false
        })
        .join()
        .unwrap();
        probe("livenessProbe", &status, |status, holds| {
            status.lives.fetch_add(holds.into(), SeqCst);
            status.has_failed.fetch_or(!holds && !status.is_ending.load(SeqCst), SeqCst);
            true
        });
        probe("readinessProbe", &status, |status, holds| {
            let was_ready = status.is_ready.swap(holds, SeqCst);
            status
                .has_failed
                .fetch_or(was_ready && !holds && !status.is_ending.load(SeqCst), SeqCst);
            true
        });
        until(|| status.is_ready.load(SeqCst), |is_ready| *is_ready);
        self.statuses.lock().unwrap().push(status);
    }

    fn status(&self, index: usize) -> Arc<Status> {
        Arc::clone(&self.statuses.lock().unwrap()[index])
    }

    fn until_peers(&self, wanted: [u8; 3]) {
        for (pod, peers) in wanted.into_iter().enumerate() {
            let line = format!("starlings_peers{{node=\"shop@shop-{pod}.shop\"}} {peers}");
            until(|| get(&self.status(pod).observer, "/metrics").1.contains(&line), |has| *has);
        }
    }

    fn assert_none_has_failed(&self) {
        let statuses = self.statuses.lock().unwrap();
        assert!(!statuses.iter().any(|status| status.has_failed.load(SeqCst)), "{statuses:#?}");
    }
}

#[test]
#[ignore = "very slow"]
fn no_request_fails_while_the_pods_are_rolled() {
    let (mut pods, is_over) = (Pods::new(), Arc::new(AtomicBool::new(false)));
    let customers = [(); 2].map(|()| {
        let (statuses, is_over) = (Arc::downgrade(&pods.statuses), Arc::clone(&is_over));
        thread::spawn(move || {
            let mut answers = Vec::new();
            while let Some(statuses) = statuses.upgrade().filter(|_| !is_over.load(SeqCst)) {
                let ready: Vec<_> = statuses
                    .lock()
                    .unwrap()
                    .iter()
                    .filter(|it| it.is_ready.load(SeqCst))
                    .cloned()
                    .collect();
                answers.push(get(&ready[answers.len() % ready.len()].http, "/"));
                thread::park_timeout(Duration::from_millis(10));
            }
            answers
        })
    });
    for pod in (0..3).rev() {
        pods.status(pod).is_ending.store(true, SeqCst);
        pods.running[pod].signal("-TERM");
        assert!(
            until(|| pods.running[pod].0.try_wait().unwrap(), Option::is_some).unwrap().success()
        );
        let status = pods.start(pod, "");
        pods.until_ready(status);
    }
    is_over.store(true, SeqCst);
    let answers = customers.map(|customer| customer.join().unwrap()).concat();
    let failed: Vec<_> = answers.iter().filter(|(status, _)| *status != 200).collect();
    assert!(
        answers.len() > 300 && failed.is_empty(),
        "failures among {} requests: {failed:?}",
        answers.len()
    );
    pods.assert_none_has_failed();
    println!("{} requests, none failed", answers.len());
}

// promise: observer.partition: No health probe fails because a node is cut off from its peers, unless the nodes
// disagree about their store.
#[test]
fn no_pod_is_restarted_or_taken_out_while_one_is_cut_off() {
    let pods = Pods::new();
    for other in 0..2 {
        pods.cables[2][other].is_cut.store(true, SeqCst);
        pods.cables[other][2].is_cut.store(true, SeqCst);
    }
    pods.until_peers([1, 1, 0]);
    let (lone, threshold) =
        (pods.status(2), spec("livenessProbe", "failureThreshold").parse::<u32>().unwrap());
    let before = lone.lives.load(SeqCst);
    until(|| lone.lives.load(SeqCst), |lives| *lives >= before + threshold);
    pods.assert_none_has_failed();
    assert_eq!(get(&lone.http, "/"), (200, "served by shop@shop-2.shop\n".to_owned()));
}
