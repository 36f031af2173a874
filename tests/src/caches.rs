//! Disturbs the internal actors of caches, and their opening and closing.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use starlings::prelude::*;
use starlings::until;

use crate::DEADLINE;

/// Polls a future once.
pub async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Poll<F::Output> {
    poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await
}

/// Waits until a child of the supervisor of caches runs.
pub async fn child(node: &Node, id: &str) -> AnyPid {
    let find = async || {
        let supervisor = node.pid::<Supervisor>(&node.whereis("starlings.caches")?);
        let children = supervisor.which_children().await.ok()?;
        children.into_iter().find(|child| child.id == id)?.pid.filter(|pid| node.is_alive(pid))
    };
    until(DEADLINE, async || find().await.is_some()).await.unwrap();
    find().await.unwrap()
}

/// Kills an actor, and waits for its exit.
pub async fn kill(node: &Node, pid: &AnyPid) {
    let ended = node.monitor(pid);
    node.kill(pid);
    ended.await;
}

/// Stops the server of the cache `c`, so that its node accepts no writes from peers until the returned future is awaited.
pub async fn stop_server(node: &Node) -> impl Future<Output = ()> + use<> {
    let supervisor = node.pid::<Supervisor>(&node.whereis("starlings.caches").unwrap());
    supervisor.terminate_child("server/c".to_owned()).await.unwrap().unwrap();
    async move {
        supervisor.restart_child("server/c".to_owned()).await.unwrap().unwrap();
    }
}

/// Waits until a cache refuses writes.
pub async fn refuses_writes(cache: &Cache) {
    until(DEADLINE, async || cache.try_remove("absent").is_err()).await.unwrap();
}
