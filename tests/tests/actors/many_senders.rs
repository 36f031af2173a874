//! An actor with thousands of busy senders gets one turn for each turn of all of them, so it falls behind.

use starlings_runtime::{CastError, Pid, actor};
use tokio::task::{JoinSet, yield_now};

use crate::fixture::node;

const SENDERS: usize = 3_000;
const CASTS_EACH: u32 = 10;

/// Counts the casts of each sender that arrive in order.
#[derive(Debug)]
struct Collector(Vec<u32>);

#[actor(name = "test.collector", capacity = 8192, spawnable = false, crate = starlings_runtime)]
impl Collector {
    fn init() -> Self {
        Self(vec![0; SENDERS])
    }

    #[cast]
    fn note(&mut self, sender: usize, number: u32) {
        if self.0[sender] == number {
            self.0[sender] += 1;
        }
    }

    #[call]
    fn counts(&self) -> Vec<u32> {
        self.0.clone()
    }
}

/// Runs all senders, each of which casts once in each of its turns. Returns the errors of their casts.
async fn send_all<F>(
    collector: &Pid<Collector>,
    cast: fn(Pid<Collector>, usize, u32) -> F,
) -> Vec<CastError>
where
    F: Future<Output = Result<(), CastError>> + Send + 'static,
{
    let mut senders = JoinSet::new();
    for sender in 0..SENDERS {
        let collector = collector.clone();
        senders.spawn(async move {
            for number in 0..CASTS_EACH {
                cast(collector.clone(), sender, number).await?;
                yield_now().await;
            }
            Ok(())
        });
    }
    senders.join_all().await.into_iter().filter_map(Result::err).collect()
}

#[tokio::test(start_paused = true)]
async fn waiting_casts_all_arrive_where_plain_casts_overflow_the_mailbox() {
    let node = node("a@h");

    let collector = node.spawn::<Collector>(()).await.unwrap();
    let plain = send_all(&collector, |to, sender, number| async move { to.note(sender, number) });
    assert!(plain.await.contains(&CastError::Overloaded));

    let collector = node.spawn::<Collector>(()).await.unwrap();
    let waiting = send_all(&collector, |to, sender, number| async move {
        to.waiting().note(sender, number).await
    });
    assert_eq!(waiting.await, []);

    // The mailbox may still be full, which would refuse the call.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(collector.counts().await, Ok(vec![CASTS_EACH; SENDERS]));
}
