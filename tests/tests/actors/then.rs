//! The place of a `cx.then` closure among an actor's messages. `logic/continuations` tests the finer rules.

use starlings_runtime::{Cx, Reply, actor};

use crate::fixture::node;

const ROWS: usize = 100;

#[derive(Debug, Default)]
struct Report {
    rows: usize,
}

#[actor(crate = starlings_runtime)]
impl Report {
    fn init() -> Self {
        Self::default()
    }

    #[cast]
    fn add_row(&mut self) {
        self.rows += 1;
    }

    #[call]
    fn build(&self, reply: Reply<usize>, cx: &mut Cx<Self>) {
        let pid = cx.pid();
        let scan = async move {
            for _ in 0..ROWS {
                pid.add_row().unwrap();
            }
        };
        cx.then(scan, |report, (), _| {
            reply.send(report.rows);
            Ok(())
        });
    }
}

// promise: then.order
#[tokio::test(start_paused = true)]
async fn a_closure_runs_after_the_casts_that_arrived_before_its_future_finished() {
    let node = node("a@h");
    let report = node.spawn::<Report>(()).await.unwrap();
    assert_eq!(report.build().await, Ok(ROWS));
}
