//! Operations of supervisors, process groups, caches and names, on one node.

use std::time::Duration;

use starlings::prelude::*;
use tokio::sync::mpsc::{Sender, channel};

use crate::actors::{Counter, CounterMessage, CounterMethods as _};
use crate::{Outcome, count, count_once, node};

/// Reports each of its instances.
struct Child;

#[actor]
impl Child {
    fn init(started: Sender<Pid<Self>>, cx: &mut Cx<Self>) -> Result<Self> {
        started.try_send(cx.pid())?;
        Ok(Self)
    }
}

/// A child is killed, and its supervisor restarts it.
pub(crate) async fn restart() -> Outcome {
    const REPEATS: u64 = 400;
    let node = node().await?;
    let (started, mut instances) = channel(1);
    let supervisor = Supervisor::one_for_one().intensity(1000, Duration::from_secs(5));
    supervisor
        .child(spec::<Child>(started))
        .start(&node)
        .await?;

    count_once(REPEATS, async {
        for _ in 0..REPEATS {
            node.kill(
                &instances
                    .recv()
                    .await
                    .ok_or("the supervisor has given up")?,
            );
        }
        Ok(())
    })
    .await
}

/// A dynamic supervisor starts a child, and later stops it together with the others.
pub(crate) async fn dynamic_child() -> Outcome {
    const REPEATS: u64 = 20_000;
    let node = node().await?;
    let supervisor = Supervisor::dynamic().start(&node).await?;
    count_once(REPEATS, async {
        for _ in 0..REPEATS {
            supervisor.start_child(spec::<Counter>(())).await?;
        }

        let stopped = node.monitor(&supervisor);
        node.stop(&supervisor, ExitReason::Shutdown);
        assert_eq!(stopped.await.reason, ExitReason::Shutdown);
        Ok(())
    })
    .await
}

/// A cast to a process group wakes its 100 members. The counts are for one member.
pub(crate) async fn group_cast() -> Outcome {
    const MEMBERS_LEN: u64 = 100;
    let node = &node().await?;
    for _ in 0..MEMBERS_LEN {
        node.groups()
            .join("counters", &node.spawn::<Counter>(()).await?)?;
    }

    let outsider = &node.spawn::<Counter>(()).await?;
    count(8000, |repeats| async move {
        for _ in 0..repeats / MEMBERS_LEN {
            node.groups()
                .cast_all::<Counter>("counters", &CounterMessage::Increment {})?;
            // Tasks run in order, so this waits for the members.
            outsider.total().await?;
        }
        Ok(())
    })
    .await
}

/// 64 bytes are written to a new key.
pub(crate) async fn cache_write() -> Outcome {
    const REPEATS: u64 = 4000;
    let node = node().await?;
    let cache = node.open_cache("prices").await?;
    count_once(REPEATS, async {
        for key in 0..REPEATS {
            cache.put_bytes(&key.to_be_bytes(), &[1; 64], None)?;
        }
        Ok(())
    })
    .await
}

/// 64 bytes are read from one of 4,000 keys.
pub(crate) async fn cache_read() -> Outcome {
    const REPEATS: u64 = 4000;
    let node = node().await?;
    let cache = node.open_cache("prices").await?;
    for key in 0..REPEATS {
        cache.put_bytes(&key.to_be_bytes(), &[1; 64], None)?;
    }

    count_once(REPEATS, async {
        for key in 0..REPEATS {
            assert!(cache.get_bytes(&key.to_be_bytes()).is_some());
        }
        Ok(())
    })
    .await
}

/// The owner of one of 1,000 cluster names is looked up.
pub(crate) async fn name_lookup() -> Outcome {
    const REPEATS: u64 = 1000;
    let node = node().await?;
    let names: Vec<_> = (0..REPEATS).map(|room| format!("room/{room}")).collect();
    for name in &names {
        node.spawn::<Counter>(()).cluster_name(name).await?;
    }

    let registry = node.names();
    count_once(REPEATS, async {
        for name in &names {
            assert!(registry.whereis(name).is_some());
        }
        Ok(())
    })
    .await
}
