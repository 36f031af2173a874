//! What a process has only once: its logger, its signal handlers and its exit status.
//!
//! Signals are handled on a thread of their own, so a second signal or the end of the grace period ends the process
//! even if the program has blocked all its threads.

use std::{
    fmt::Display, io, io::IsTerminal as _, io::Write as _, process::ExitCode, time::Duration,
};

use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

use crate::Fallible;

/// Whether the process is stopping, and why.
#[derive(Debug, Clone, Default)]
pub(crate) struct Process(watch::Sender<Status>);

#[derive(Debug, Default)]
struct Status {
    /// The time of the first signal or failure. The grace period begins then.
    stopping_since: Option<Instant>,
    has_failed: bool,
}

/// Installs a logger, unless the program has one.
pub(crate) fn install_logger() {
    let levels = std::env::var("RUST_LOG").ok().filter(|it| !it.trim().is_empty());
    // A filter that names only the program's modules must not hide why the service is waiting.
    let levels = format!("warn,{}", levels.as_deref().unwrap_or("info"));
    let mut logger = tracing_subscriber::fmt().with_env_filter(levels);
    // Any other dependency of the program can enable the colours.
    if !io::stderr().is_terminal() {
        logger = logger.with_ansi(false);
    }
    // With internal errors, an actor that logs would panic once the reader of the output has exited.
    let _ = logger.with_writer(io::stderr).log_internal_errors(false).try_init();
}

/// Logs why the process exits, or writes it to standard error if the logger would drop it.
fn show_fatal(cause: impl Display) {
    if tracing::event_enabled!(tracing::Level::ERROR) {
        tracing::error!("{cause}");
    } else {
        let _ = writeln!(io::stderr(), "{cause}");
    }
}

impl Process {
    /// Installs the signal handlers, and starts their thread, which runs until the process exits.
    pub(crate) async fn handle_signals(&self, grace: Duration) -> Fallible {
        let (installed, is_installed) = oneshot::channel();
        let process = self.clone();
        let handle = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            match runtime.and_then(|it| Ok((it.block_on(async { signals() })?, it))) {
                Ok((next_signal, runtime)) => {
                    let _ = installed.send(Ok(()));
                    runtime.block_on(process.drive_signals(next_signal, grace));
                }
                Err(error) => drop(installed.send(Err(error))),
            }
        };
        std::thread::Builder::new().name("starlings-signals".to_owned()).spawn(handle)?;
        Ok(is_installed.await?.map_err(|why| format!("cannot handle signals: {why}"))?)
    }

    /// Logs a failure, and begins the shutdown. The alternate form of an `anyhow::Error` includes its causes.
    pub(crate) fn fail(&self, failure: impl Display) {
        show_fatal(format_args!("the service has failed: {failure:#}"));
        self.begin_stopping(true);
    }

    /// Waits for the first signal or failure.
    pub(crate) async fn stopping(&self) {
        let _ = self.0.subscribe().wait_for(|status| status.stopping_since.is_some()).await;
    }

    /// How much of the grace period has passed.
    pub(crate) fn elapsed(&self) -> Duration {
        self.0.borrow().stopping_since.map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.0.borrow().has_failed
    }

    pub(crate) fn exit_status(&self) -> ExitCode {
        if self.has_failed() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
    }

    fn begin_stopping(&self, is_failure: bool) {
        self.0.send_modify(|status| {
            status.stopping_since.get_or_insert_with(Instant::now);
            status.has_failed |= is_failure;
        });
    }

    async fn drive_signals(&self, mut next_signal: impl AsyncFnMut(), grace: Duration) {
        let second_signal = async {
            next_signal().await;
            tracing::info!("shutting down after a signal; a second one ends the process at once");
            self.begin_stopping(false);
            next_signal().await;
        };
        let deadline = async {
            self.stopping().await;
            sleep(grace).await;
        };
        let reason = tokio::select! {
            () = second_signal => "a second signal has arrived",
            () = deadline => "the grace period is over",
        };
        show_fatal(format_args!("exiting before the shutdown is complete: {reason}"));
        std::process::exit(1);
    }
}

/// Installs the handlers, and returns a function that waits for the next signal.
#[cfg(unix)]
fn signals() -> io::Result<impl AsyncFnMut()> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut term, mut int) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move || tokio::select! { _ = term.recv() => {}, _ = int.recv() => {} })
}

#[cfg(windows)]
fn signals() -> io::Result<impl AsyncFnMut()> {
    use tokio::signal::windows::{ctrl_c, ctrl_close, ctrl_shutdown};
    let (mut int, mut close, mut end) = (ctrl_c()?, ctrl_close()?, ctrl_shutdown()?);
    Ok(async move || {
        tokio::select! { _ = int.recv() => {}, _ = close.recv() => {}, _ = end.recv() => {} }
    })
}
