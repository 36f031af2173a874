//! Finds futures whose loops never let other tasks run.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

/// Twice the budget of a task.
pub const ROUNDS: usize = 256;

/// Whether a loop over a future returns to the scheduler. It is not polled after that.
pub async fn yields(rounds: Pin<Box<dyn Future<Output = ()> + '_>>) -> bool {
    let mut rounds = pin!(rounds);
    tokio::task::yield_now().await;
    poll_fn(|cx| Poll::Ready(rounds.as_mut().poll(cx).is_pending())).await
}

/// Returns the source text of each future whose loop never yields.
#[macro_export]
macro_rules! starving {
    ($($future:expr,)*) => {{
        let mut starving = Vec::<&str>::new();
        $(
            let rounds = Box::pin(async {
                for _ in 0..$crate::cooperative::ROUNDS {
                    let _ = $future.await;
                }
            });
            if !$crate::cooperative::yields(rounds).await {
                starving.push(stringify!($future));
            }
        )*
        starving
    }};
}
