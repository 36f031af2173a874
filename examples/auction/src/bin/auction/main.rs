//! Runs the auction house: three nodes as child processes, or one node with `--node`.

mod cookie;
mod launcher;
mod node;
mod options;

use std::io;

use options::Options;
use tracing_subscriber::EnvFilter;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into());
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    let stop = stop_signal()?;
    match options.node {
        Some(index) => node::run(&options, index, stop).await,
        None => launcher::run(&options, stop).await,
    }
}

/// Completes on Ctrl-C, and on the signal with which Docker, systemd and Kubernetes stop a process.
fn stop_signal() -> io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
    })
}
