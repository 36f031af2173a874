//! Measures residents on three host processes: their starts, or with the argument `checkpoints`, their checkpoints.
//!
//! This process only sends the requests.

mod actors;
mod checkpoints;
mod cluster;
#[path = "../../folder.rs"]
mod folder;
mod starts;

use std::error::Error;

type Fallible<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main(worker_threads = 2)]
async fn main() -> Fallible {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [] => starts::run().await,
        [command] if command == "checkpoints" => checkpoints::run().await,
        [command, name, subject, contacts @ ..] if command == "host" => {
            cluster::serve(name, serde_json::from_str(subject)?, contacts).await
        }
        _ => Err("usage: residents [checkpoints]".into()),
    }
}
