//! A keyed actor that moves reads the backlog of its `cx.stream` first.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use futures_util::stream;
use starlings::prelude::*;
use starlings_fixtures::drain::Tally;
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
    fn read_backlog(&self, len: u32, cx: &mut Cx<Self>) {
        cx.stream(stream::iter((0..len).map(|_| Item)));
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
fn a_keyed_actor_that_moves_reads_its_backlog_or_reports_it_and_fails_no_call() {
    for len in [20, 1000] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder.drain_within(secs(30))).await;
            let tally = Arc::<Tally>::default();
            for node in [&a, &b] {
                let shared = Arc::clone(&tally);
                let child = Keyed::<Reader>::by(move |_| Arc::clone(&shared))
                    .shards(1)
                    .into_child("readers");
                supervise(node, child).await;
                sleep(ms(500)).await;
            }
            let reader: Ref<Reader> = b.keyed("readers").get("x");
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
