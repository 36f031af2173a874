//! Measures how much actors that share nothing but their node slow each other down on several threads.
//!
//! Each row compares the same actors on the same runtime, first on one node and then with a node each. That leaves out the
//! effects of tokio, the allocator and the processor. The program fails if one node reaches less than 0.8 of the other speed.
//!
//! The arguments are the number of threads (2), and a part of the name of the rows to run. It needs Linux and quiet cores.

use std::error::Error;
use std::hint::black_box;
use std::time::{Duration, Instant};

use starlings::groups::Pick;
use starlings::prelude::*;

type Fallible<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const SAMPLE_TIME: Duration = Duration::from_millis(200);
const ROUNDS: usize = 5;
const CLIENTS_PER_THREAD: usize = 4;

/// The number of operations after which a client lets the others run.
const BATCH_LEN: usize = 256;

/// The least share of the speed with a node each that the actors of one node must reach.
const RATIO_MIN: f64 = 0.8;

/// A row has no verdict if the process got a smaller share of its cores.
const CORE_SHARE_MIN: f64 = 0.8;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Work {
    Cast,
    Call,
    RefCall,
    GetAndCall,
    PoolCall,
    Spawn,
    Timer,
    LocalName,
    ClusterName,
    GroupPick,
    CacheGet,
    /// A cache has one log of writes, so this row is only reported.
    CachePut,
}

impl Work {
    const ALL: [Self; 12] = [
        Self::Cast,
        Self::Call,
        Self::RefCall,
        Self::GetAndCall,
        Self::PoolCall,
        Self::Spawn,
        Self::Timer,
        Self::LocalName,
        Self::ClusterName,
        Self::GroupPick,
        Self::CacheGet,
        Self::CachePut,
    ];
}

#[derive(Debug)]
struct Expired;

struct Partner;

#[actor(name = "bench.partner")]
impl Partner {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn note(&self) {}

    #[cast]
    fn quit(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[call]
    fn ping(&self) {}
}

/// Each client has its own partner, names, group and cache key.
struct Client {
    name: String,
    partner: Pid<Partner>,
    named: Ref<Partner>,
    pool: Ref<Partner>,
    cache: Cache,
}

#[actor]
impl Client {
    async fn init(name: String, cx: &mut Cx<Self>) -> Fallible<Self> {
        let spawn = cx.spawn::<Partner>(());
        let partner = spawn.name(&name).cluster_name(&name).group(&name).await?;

        let node = cx.node();
        let cache = node.open_cache("shared").await?;
        cache.put(&name, &1_u64)?;
        Ok(Self {
            partner,
            named: node.get(&name),
            pool: node.groups().get(&name, Pick::RoundRobin),
            cache,
            name,
        })
    }

    /// Repeats an operation until `end`, and returns how often it has done so.
    #[call]
    async fn run(&self, work: Work, end: Instant, cx: &mut Cx<Self>) -> Fallible<usize> {
        let name = self.name.as_str();
        let node = cx.node().clone();
        let mut count = 0;
        while Instant::now() < end {
            for _ in 0..BATCH_LEN {
                match work {
                    Work::Cast => self.partner.note()?,
                    Work::Call => self.partner.ping().await?,
                    Work::RefCall => self.named.ping().await?,
                    Work::GetAndCall => node.names().get::<Partner>(name).ping().await?,
                    Work::PoolCall => self.pool.ping().await?,
                    Work::Spawn => cx.spawn::<Partner>(()).await?.quit()?,
                    Work::Timer => drop(cx.timeout(Duration::from_secs(30), Expired)),
                    Work::LocalName => drop(black_box(node.whereis(name))),
                    Work::ClusterName => drop(black_box(node.names().whereis(name))),
                    Work::GroupPick => drop(black_box(node.groups().pick(name, Pick::Random))),
                    Work::CacheGet => drop(black_box(self.cache.get::<u64>(name))),
                    Work::CachePut => self.cache.put(name, &2_u64)?,
                }
            }

            self.partner.ping().await?;
            tokio::task::yield_now().await;
            count += BATCH_LEN;
        }
        Ok(count)
    }
}

#[derive(Clone, Copy)]
struct Setup {
    threads: usize,
    clients: usize,
    nodes: usize,
}

#[derive(Clone, Copy)]
struct Sample {
    millions_per_second: f64,
    /// The number of cores that the process got.
    cores: f64,
}

async fn sample(work: Work, setup: Setup) -> Fallible<Sample> {
    let mut nodes = Vec::new();
    for _ in 0..setup.nodes {
        nodes.push(Node::builder("bench@localhost").start().await?);
    }
    let mut clients = Vec::new();
    for (number, node) in (0..setup.clients).zip(nodes.iter().cycle()) {
        clients.push(node.spawn::<Client>(format!("client-{number}")).await?);
    }

    let used_before = processor_seconds()?;
    let began = Instant::now();
    let end = began + SAMPLE_TIME;
    let runs = Vec::from_iter(clients.iter().map(|client| client.run(work, end).send()));
    let mut count = 0;
    for run in runs {
        count += run.await??;
    }

    let seconds = began.elapsed().as_secs_f64();
    Ok(Sample {
        millions_per_second: count as f64 / seconds / 1e6,
        cores: (processor_seconds()? - used_before) / seconds,
    })
}

/// Returns the user and system time of this process, which Linux counts in steps of 10 ms.
fn processor_seconds() -> Fallible<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').ok_or("an unknown form of `stat`")?;
    let mut ticks = 0.0;
    for field in fields.split_whitespace().skip(11).take(2) {
        ticks += field.parse::<f64>()?;
    }
    Ok(ticks / 100.0)
}

/// Returns the median sample of each setup. The setups alternate, and each sample has a new runtime.
fn measure(work: Work, setups: [Setup; 3]) -> Fallible<[Sample; 3]> {
    let mut columns = setups.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for (setup, samples) in setups.into_iter().zip(&mut columns) {
            let runtime = tokio::runtime::Builder::new_multi_thread()
                .worker_threads(setup.threads)
                .enable_all()
                .build()?;
            samples.push(runtime.block_on(sample(work, setup))?);
        }
    }

    Ok(columns.map(|mut samples| {
        samples.sort_by(|a, b| a.millions_per_second.total_cmp(&b.millions_per_second));
        samples[ROUNDS / 2]
    }))
}

fn main() -> Fallible {
    let mut args = std::env::args().skip(1);
    let threads: usize = args.next().map_or(Ok(2), |text| text.parse())?;
    let filter = args.next().unwrap_or_default();

    let clients = CLIENTS_PER_THREAD * threads;
    let setup = |threads, nodes| Setup {
        threads,
        clients,
        nodes,
    };
    let setups = [setup(1, 1), setup(threads, 1), setup(threads, clients)];

    println!("millions/s   1 thread  {threads} threads  a node each  its cores  ratio");
    let mut slow = Vec::new();
    let mut disturbed = Vec::new();
    for work in Work::ALL {
        let label = format!("{work:?}");
        if !label.contains(&filter) {
            continue;
        }

        let samples = measure(work, setups)?;
        let [alone, shared, apart] = samples.map(|sample| sample.millions_per_second);
        let [.., Sample { cores, .. }] = samples;
        let ratio = shared / apart;
        println!("{label:12} {alone:8.2} {shared:10.2} {apart:12.2} {cores:10.2} {ratio:6.2}");

        if cores < CORE_SHARE_MIN * threads as f64 {
            disturbed.push(label);
        } else if ratio < RATIO_MIN && work != Work::CachePut {
            slow.push(label);
        }
    }

    if !slow.is_empty() {
        return Err(format!("the ratio must be at least {RATIO_MIN} in {slow:?}").into());
    }
    if !disturbed.is_empty() {
        return Err(format!("no verdict: the cores were not free during {disturbed:?}").into());
    }
    Ok(())
}
