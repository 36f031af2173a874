//! A closure of `cx.then` follows the queued casts, and one of `cx.then_ahead` overtakes them, as in 0.1.7.

use std::time::Duration;

use starlings::prelude::*;

const ROWS: u32 = 100;

struct Report(u32);

#[actor]
impl Report {
    fn init() -> Self {
        Self(0)
    }

    #[cast]
    async fn row(&mut self) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.0 += 1;
    }

    /// Answers with the number of rows that its closure sees.
    #[call]
    fn build(&mut self, is_ahead: bool, reply: Reply<u32>, cx: &mut Cx<Self>) {
        self.0 = 0;
        let me = cx.pid();
        let send_rows = async move { (0..ROWS).try_for_each(|_| me.row()) };
        let count =
            |report: &mut Self, sent: Result<(), starlings::CastError>, _: &mut Cx<Self>| {
                sent?;
                reply.send(report.0);
                Ok(())
            };

        if is_ahead {
            cx.then_ahead(send_rows, count);
        } else {
            cx.then(send_rows, count);
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let report = node.spawn::<Report>(()).await?;

    assert_eq!(report.build(false).await?, ROWS);
    assert!(report.build(true).await? < ROWS);
    Ok(())
}
