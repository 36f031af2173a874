//! A stop waits for the backlog of a `cx.stream`, but not for the next tick of an interval.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use futures_util::{StreamExt, stream};
use starlings::prelude::*;
use starlings_fixtures::drain::{Tally, draining, time_of};
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate, supervise};
use tokio::time::sleep;

#[derive(Debug, Clone)]
struct Item;

struct Reader(Arc<Tally>);

#[actor(name = "test.stopping.reader", spawnable = false)]
impl Reader {
    fn init(tally: Arc<Tally>) -> Self {
        Self(tally)
    }

    #[call]
    async fn own(&self, cx: &mut Cx<Self>) -> Pid<Self> {
        let child = cx.child::<Self>(Arc::clone(&self.0), |child| child).await;
        child.unwrap().pid().await.unwrap()
    }

    #[call]
    fn read_ticks(&self, cx: &mut Cx<Self>) {
        cx.stream(stream::repeat(ms(200)).then(sleep).map(|()| Item));
    }

    #[call]
    fn read_backlog(&self, len: u32, cx: &mut Cx<Self>) {
        cx.stream(stream::iter((0..len).map(|_| Item)));
    }

    /// Like a channel that is merged with an `IntervalStream`, this stream has a backlog and an endless `size_hint`.
    #[call]
    fn read_backlog_and_ticks(&self, cx: &mut Cx<Self>) {
        let ticks = stream::repeat(secs(60)).then(sleep).map(|()| Item);
        cx.stream(stream::iter(vec![Item; 30]).chain(ticks));
    }

    #[info]
    async fn take(&self, _item: Item, cx: &mut Cx<Self>) {
        sleep(ms(100)).await;
        self.0.hops.fetch_add(1, SeqCst);
        let _ = cx.pid().follow_up();
    }

    #[cast]
    fn follow_up(&self) {}

    fn terminate(&mut self, _reason: &ExitReason) {
        self.0.terminated.fetch_add(1, SeqCst);
    }
}

#[test]
fn a_drain_waits_for_a_backlog_that_is_combined_with_an_interval() {
    simulate(async |world| {
        let node = draining(&world).await;
        let tally = Arc::<Tally>::default();
        let reader = node.spawn::<Reader>(Arc::clone(&tally)).await.unwrap();
        reader.read_backlog_and_ticks().await.unwrap();

        let took = time_of(node.shutdown()).await;
        assert_eq!(tally.hops.load(SeqCst), 30);
        assert!(took < secs(4), "{took:?}");
    });
}

#[test]
fn an_interval_holds_up_no_stop() {
    for how in ["shutdown", "drain", "owner"] {
        simulate(async |world| {
            let node = draining(&world).await;
            let owner = node.spawn::<Reader>(Arc::default()).await.unwrap();
            let reader = owner.own().await.unwrap();
            reader.read_ticks().await.unwrap();
            sleep(secs(1)).await;

            let took = match how {
                "shutdown" => time_of(node.shutdown()).await,
                "drain" => time_of(node.drain(&reader, secs(30))).await,
                _ => time_of(node.drain(&owner, secs(30))).await,
            };
            assert!(took < secs(2), "{how}: {took:?}");
        });
    }
}

#[test]
fn a_singleton_that_moves_reads_its_backlog_or_reports_it_and_fails_no_call() {
    for len in [20, 1000] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
            let tally = Arc::<Tally>::default();
            for node in [&a, &b] {
                let child = spec::<Reader>(Arc::clone(&tally)).cluster_name("reader");
                supervise(node, child).await;
                sleep(ms(500)).await;
            }
            let reader: Ref<Reader> = b.names().get("reader");
            reader.read_backlog(len).await.unwrap();

            // Calls from another node make the actor move before its node is quiet.
            tokio::join!(a.shutdown(), async {
                while tally.terminated.load(SeqCst) == 0 {
                    reader.read_backlog(0).await.unwrap();
                }
            });

            let is_reported = a.problems().iter().any(|problem| problem.kind == "StreamCutOff");
            assert_eq!(tally.hops.load(SeqCst) == len, len == 20, "{tally:?}");
            assert_eq!(is_reported, len > 20);
        });
    }
}
