//! The destructor of a thread-local can use a node, although the library's own thread-locals are destroyed before it.

use std::cell::RefCell;
use std::sync::Arc;

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;

struct Totals(u64);

#[actor(name = "test.exiting_threads.totals")]
impl Totals {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    fn add(&mut self, count: u64) {
        self.0 += count;
    }

    #[call]
    fn sum(&self) -> u64 {
        self.0
    }
}

struct OnDrop(Arc<dyn Fn()>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        (self.0)();
    }
}

thread_local!(static LAST: RefCell<Option<OnDrop>> = const { RefCell::new(None) });

/// Runs `work` on a new thread, and again after the thread-locals that it has used there are destroyed.
fn run_before_and_during_exit(work: impl Fn() + Send + 'static) {
    let thread = std::thread::spawn(move || {
        let work: Arc<dyn Fn()> = Arc::new(work);
        // Thread-locals are destroyed in the reverse order of their first use. tokio's must stay, because its clock needs it
        // once another test has paused the time.
        let _ = tokio::runtime::Handle::try_current();
        LAST.set(Some(OnDrop(Arc::clone(&work))));
        work();
    });
    thread.join().unwrap();
}

#[tokio::test]
async fn casts_reach_another_node() {
    let network = MemoryNetwork::default();
    let start = |name: &str| {
        let builder = Node::builder(&format!("{name}@test")).cookie("the cookie of the tests");
        let builder = builder.port_mapper(None).spawnable::<Totals>();
        builder.pipe(network.pipe(name)).listen(format!("memory:{name}")).start()
    };
    let (a, b) = (start("a").await.unwrap(), start("b").await.unwrap());
    a.connect_to(b.name()).at("memory:b").await.unwrap();
    let totals = a.on(b.name()).spawn::<Totals>(()).cluster_name("totals").await.unwrap();

    let pid = totals.clone();
    let refs = [a.names().get::<Totals>("totals"), Ref::to(&totals)];
    refs[0].sum().await.unwrap();
    run_before_and_during_exit(move || {
        pid.add(1).unwrap();
        for address in &refs {
            address.add(10).unwrap();
        }
    });
    until(DEADLINE, async || totals.sum().await == Ok(42)).await.unwrap();
}

#[tokio::test]
async fn pids_are_decoded() {
    let node = Node::local().await.unwrap();
    let pid = node.spawn::<Totals>(()).await.unwrap();
    let json = serde_json::to_string(pid.any()).unwrap();

    run_before_and_during_exit(move || {
        assert_eq!(serde_json::from_str::<AnyPid>(&json).unwrap(), *pid.any());
    });
}
