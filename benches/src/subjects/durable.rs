//! What Starlings and etcd share in the workloads of the family `durable`.
//!
//! Each measurement starts a new cluster, whose files lie beside the benchmark program. Each caller waits for one
//! operation before it starts the next. A measurement fails if an operation fails, if the stored rows differ from the
//! acknowledged writes, or if the follower that takes the puts has become the leader.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::child;
use crate::figure::Figure;

/// How many callers write the hot row. They are assigned to the three nodes in turn.
pub const HOT_CALLERS: usize = 16;

/// The name of the lock in `lock_handover`.
pub const LOCK: &str = "door";

/// Waits for all tasks, and returns their results in no particular order.
pub async fn results<T: 'static, E: 'static>(tasks: JoinSet<Result<T, E>>) -> Result<Vec<T>, E> {
    tasks.join_all().await.into_iter().collect()
}

/// Waits for all tasks, and returns the sum of their results.
pub async fn total<E: 'static>(tasks: JoinSet<Result<u64, E>>) -> Result<u64, E> {
    Ok(results(tasks).await?.iter().sum())
}

/// Returns how often per second the lock has passed to another node, given the fencing tokens that each node got.
pub fn handovers(tokens_by_node: &[Vec<u64>], time: Duration) -> child::Result<Figure> {
    let mut grants = Vec::new();
    for (node, tokens) in tokens_by_node.iter().enumerate() {
        grants.extend(tokens.iter().map(|token| (*token, node)));
    }
    grants.sort_unstable();
    if grants.windows(2).any(|pair| pair[0].0 == pair[1].0) {
        return Err("the lock was granted twice with the same fencing token".into());
    }
    let changes = grants.windows(2).filter(|pair| pair[0].1 != pair[1].1);
    let per_second = |count: usize| count as f64 / time.as_secs_f64();
    let figure = Figure::from(per_second(changes.count()));
    Ok(figure.beside("grants_per_s", per_second(grants.len())))
}
