//! Helpers that capture what a node logs.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_fixtures::log_to;
use tracing::Level;

/// The buffer to which the tracing subscriber writes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    /// Records what this thread logs, until the guard is dropped.
    pub(crate) fn listen(&self) -> tracing::subscriber::DefaultGuard {
        self.listen_at(Level::TRACE)
    }

    /// Like [`Log::listen`], but only for events of this level or above.
    pub(crate) fn listen_at(&self, level: Level) -> tracing::subscriber::DefaultGuard {
        let writer = self.clone();
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(level)
            .with_writer(move || writer.clone())
            .with_ansi(false)
            .finish();
        log_to(subscriber)
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.0.lock().clone()).unwrap()
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the runtime's log lines that contain `what`, without their timestamps.
pub(crate) fn lines_containing(log: &Log, what: &str) -> Vec<String> {
    let text = log.text();
    let is_it = |line: &&str| line.contains(what) && line.contains("starlings_runtime::");
    let without_time = |line: &str| line.split_once(' ').unwrap().1.trim_start().to_owned();
    text.lines().filter(is_it).map(without_time).collect()
}

pub(crate) fn assert_one(log: &Log, level: &str, what: &str, fields: &str) {
    let lines = lines_containing(log, what);
    let [line] = &lines[..] else { panic!("{what}: {lines:#?}") };
    assert!(line.starts_with(level) && line.ends_with(&format!("{what} {fields}")), "{line}");
}
