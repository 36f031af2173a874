//! Opening the lanes of a session at the same time.

use std::future::poll_fn;
use std::task::Poll;

use starlings_runtime::BoxFuture;

/// Awaits all futures concurrently, and returns their outputs in the order of the futures. The first error drops the others.
///
/// Each wake-up polls all pending futures, which is fine for as many as a session has lanes.
pub(crate) async fn try_together<T, E>(
    futures: Vec<BoxFuture<'_, Result<T, E>>>,
) -> Result<Vec<T>, E> {
    let mut futures: Vec<_> = futures.into_iter().map(|future| (future, None)).collect();
    poll_fn(|cx| {
        let mut is_ready = true;
        for (future, output) in &mut futures {
            if output.is_none() {
                match future.as_mut().poll(cx) {
                    Poll::Ready(Ok(value)) => *output = Some(value),
                    Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                    Poll::Pending => is_ready = false,
                }
            }
        }
        if is_ready { Poll::Ready(Ok(())) } else { Poll::Pending }
    })
    .await?;
    Ok(futures.into_iter().filter_map(|(_, output)| output).collect())
}
