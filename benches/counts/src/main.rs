//! Repeats one operation between two calls of [`boundary`], where the script `run` reads valgrind's counters.
//!
//! Without an argument, it lists the operations. Outside of `refs` and `hosted`, it uses only the API of release 0.1.4, so
//! that it can measure old builds.

mod actors;
mod hosted;
mod jobs;
mod keyed;
mod local;
mod refs;
mod remote;
mod services;

use std::pin::Pin;

use starlings::prelude::*;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Operation = fn() -> Pin<Box<dyn Future<Output = Outcome> + Send>>;

const OPERATIONS: &[(&str, Operation)] = &[
    ("spawn", || Box::pin(local::spawn())),
    ("hop", || Box::pin(local::hop())),
    ("counting", || Box::pin(local::counting())),
    ("call_from_task", || Box::pin(local::call_from_task())),
    ("call_from_actor", || Box::pin(local::call_from_actor())),
    ("call_by_ref", || Box::pin(refs::call_by_ref())),
    ("call_to_child", || Box::pin(refs::call_to_child())),
    ("call_by_cluster_name", || {
        Box::pin(refs::call_by_cluster_name())
    }),
    ("call_to_pool", || Box::pin(refs::call_to_pool())),
    ("call_by_interface", || Box::pin(refs::call_by_interface())),
    ("timer", || Box::pin(local::timer())),
    ("monitor", || Box::pin(local::monitor())),
    ("session", || Box::pin(local::session())),
    ("restart", || Box::pin(services::restart())),
    ("dynamic_child", || Box::pin(services::dynamic_child())),
    ("group_cast", || Box::pin(services::group_cast())),
    ("cache_write", || Box::pin(services::cache_write())),
    ("cache_read", || Box::pin(services::cache_read())),
    ("name_lookup", || Box::pin(services::name_lookup())),
    ("keyed_start", || Box::pin(keyed::start())),
    ("keyed_handoff", || Box::pin(keyed::handoff())),
    ("remote_cast", || Box::pin(remote::cast())),
    ("remote_call", || Box::pin(remote::call(1))),
    ("remote_call_64", || Box::pin(remote::call(64))),
    ("remote_spawn", || Box::pin(remote::spawn())),
    ("ractor_cast", || Box::pin(hosted::cast())),
    ("handshake", || Box::pin(remote::handshake())),
    ("job", || Box::pin(jobs::job())),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let wanted = std::env::args().nth(1);
    if let Some((_, operation)) = OPERATIONS
        .iter()
        .find(|(name, _)| Some(*name) == wanted.as_deref())
    {
        // Waking the main future costs more than waking a task.
        return tokio::spawn(operation()).await?;
    }

    for (name, _) in OPERATIONS {
        println!("{name}");
    }
    Ok(())
}

async fn node() -> Outcome<Node> {
    Ok(Node::builder("counts@localhost").start().await?)
}

/// Runs `work` once to warm up, and then counts it. It must do the operation as often as its argument says.
async fn count<F: Future<Output = Outcome>>(repeats: u64, work: impl Fn(u64) -> F) -> Outcome {
    work(repeats / 4).await?;
    count_once(repeats, work(repeats)).await
}

/// Counts `work`, which does the operation `repeats` times, and exits without a shutdown.
async fn count_once(repeats: u64, work: impl Future<Output = Outcome>) -> Outcome {
    boundary();
    work.await?;
    boundary();

    println!("{repeats}");
    std::process::exit(0)
}

#[inline(never)]
fn boundary() {
    std::hint::black_box("boundary");
}
