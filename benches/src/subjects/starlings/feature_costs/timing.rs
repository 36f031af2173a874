//! Times operations that are too short to time once.

use std::time::{Duration, Instant};

use crate::child::Result;

/// How long a short operation is repeated.
const SAMPLE_TIME: Duration = Duration::from_millis(150);

/// The clock is read once for this many operations, so that reading it adds little.
const BATCH_LEN: u32 = 32;

/// Repeats an operation, which gets the number of the repetition, and returns its mean time.
pub async fn mean_time<F>(mut operation: impl FnMut(u64) -> F) -> Result<Duration>
where
    F: Future<Output = Result<()>>,
{
    let (start, mut count) = (Instant::now(), 0_u32);
    while start.elapsed() < SAMPLE_TIME {
        for _ in 0..BATCH_LEN {
            operation(count.into()).await?;
            count += 1;
        }
    }
    Ok(start.elapsed() / count)
}
