//! The process's limit on file descriptors, which is the first limit that a growing full mesh reaches.
//!
//! Only Linux reports the limit without a system call of our own, so nodes on other systems do not warn.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::hub::Hub;
use crate::receiver::Receiver;

const LIMITS_PATH: &str = "/proc/self/limits";

/// The share of the limit, in percent, from which a node warns. The rest is enough for some more peers, and for the sockets
/// of a reconnection.
const NEAR_PERCENT: usize = 80;

/// Returns the process's soft limit on open files, if the system reports one.
#[must_use]
pub fn descriptors_max() -> Option<usize> {
    let limits = std::fs::read_to_string(LIMITS_PATH).ok()?;
    let limits = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    limits.split_whitespace().next()?.parse().ok()
}

/// Returns a lower bound on the number of open files. It does not list them, since a server may have very many.
///
/// Linux 6.2 and later report the number as the size of a directory. On any version, a new file gets the lowest free number.
#[cfg(unix)]
fn descriptors_open() -> Option<usize> {
    use std::os::fd::AsRawFd;

    let lowest_free = std::fs::File::open(LIMITS_PATH).ok()?.as_raw_fd();
    let reported = std::fs::metadata("/proc/self/fd").ok()?.len();
    usize::try_from(lowest_free).ok().max(usize::try_from(reported).ok())
}

#[cfg(not(unix))]
const fn descriptors_open() -> Option<usize> {
    None
}

/// Whether the open files were near their limit at the last check.
#[derive(Debug, Default)]
pub(crate) struct Shortage(AtomicBool);

impl Shortage {
    /// Records a measurement, and returns whether a shortage has begun with it.
    fn begins(&self, open: usize, limit: usize) -> bool {
        let is_near = open.saturating_mul(100) >= limit.saturating_mul(NEAR_PERCENT);
        let was_near = self.0.swap(is_near, Ordering::Relaxed);
        is_near && !was_near
    }
}

impl<R: Receiver> Hub<R> {
    /// Warns once each time that the process comes near its limit. A simulated node has no sockets.
    pub(crate) fn check_descriptors(&self) {
        if self.settings.threads.own().simulator().is_some() {
            return;
        }

        if let Some(limit) = descriptors_max()
            && let Some(open) = descriptors_open()
            && self.descriptor_shortage.begins(open, limit)
        {
            let node = &self.settings.party.me.node;
            tracing::warn!(%node, open, limit,
                "this process is near its limit on file descriptors, and each peer needs at least four: raise the limit with `ulimit -n` or `LimitNOFILE`");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shortage_is_reported_once() {
        let shortage = Shortage::default();
        let warnings = [10, 799, 800, 990, 500, 900].map(|open| shortage.begins(open, 1000));
        assert_eq!(warnings, [false, false, true, false, false, true]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn linux_reports_the_open_files_and_their_limit() {
        assert!((3..=descriptors_max().unwrap()).contains(&descriptors_open().unwrap()));
    }
}
