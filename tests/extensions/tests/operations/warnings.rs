//! What goes wrong without a crash is named in the log and in the reports, and a correct program causes no warning.

mod cut_links;
mod duplicates;
mod exits;
mod links;
mod unhandled;

use starlings_fixtures::log_to;
use tempfile::NamedTempFile;
use tracing::Level;
use tracing::subscriber::DefaultGuard;

/// Collects the warnings of this thread.
struct Warnings {
    file: NamedTempFile,
    _listening: DefaultGuard,
}

impl Warnings {
    fn listen() -> Self {
        let file = NamedTempFile::new().unwrap();
        let format = tracing_subscriber::fmt().with_ansi(false).with_max_level(Level::WARN);
        let listening = log_to(format.with_writer(file.reopen().unwrap()).finish());
        Self { file, _listening: listening }
    }

    fn containing(&self, text: &str) -> Vec<String> {
        let log = std::fs::read_to_string(&self.file).unwrap();
        log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    /// Returns the one line that contains `text`.
    fn only(&self, text: &str) -> String {
        let mut lines = self.containing(text);
        assert_eq!(lines.len(), 1, "{text}: {:#?}", self.containing(""));
        lines.remove(0)
    }
}
