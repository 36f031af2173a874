//! The disk of a machine. Each file is a synced image and a list of later changes, which a loss of power may drop or tear.
//!
//! A save waits for its latency before it writes, because a commit of redb is a single poll, within which no time can pass.

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt as _;
use starlings_runtime::internal::ordered::OrdMap;

use crate::random::{Random, whole_millis};
use crate::scheduler::ProcessId;

/// Of a torn write, each sector of this size is either kept or lost.
const SECTOR_BYTES: usize = 512;

/// How long a save takes, unless the test slows the disk down.
pub(crate) const LATENCY_DEFAULT: RangeInclusive<Duration> =
    Duration::ZERO..=Duration::from_millis(2);

#[derive(Debug)]
pub(crate) struct Disk {
    random: Random,
    pub(crate) latency: RangeInclusive<Duration>,
    pub(crate) files: OrdMap<PathBuf, Arc<Mutex<File>>>,
}

#[derive(Debug, Default)]
pub(crate) struct File {
    /// The process that has the file open.
    pub(crate) locked_by: Option<ProcessId>,
    /// What a reader sees.
    current: Vec<u8>,
    synced: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Debug)]
pub(crate) enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    SetLen(usize),
}

impl Disk {
    pub(crate) const fn new(random: Random) -> Self {
        Self { random, latency: LATENCY_DEFAULT, files: OrdMap::new() }
    }

    pub(crate) fn draw_latency(&mut self) -> Duration {
        whole_millis(&mut self.random, &self.latency)
    }

    /// Releases the locks of a process that has ended.
    pub(crate) fn unlock_all(&self, process: ProcessId) {
        for file in self.files.values() {
            file.lock().locked_by.take_if(|owner| *owner == process);
        }
    }

    pub(crate) fn lose_power(&mut self) {
        for file in self.files.values() {
            file.lock().lose_power(&mut self.random);
        }
    }
}

impl File {
    pub(crate) const fn len(&self) -> usize {
        self.current.len()
    }

    pub(crate) fn read(&self, offset: usize, out: &mut [u8]) -> io::Result<()> {
        let bytes = self.current.get(offset..offset.saturating_add(out.len()));
        out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    pub(crate) fn change(&mut self, change: Change) {
        change.apply(&mut self.current);
        self.unsynced.push(change);
    }

    pub(crate) fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            change.apply(&mut self.synced);
        }
    }

    /// Keeps, drops or tears each change that was not synced.
    fn lose_power(&mut self, random: &mut Random) {
        for change in self.unsynced.drain(..) {
            match (random.random_range(0..3), &change) {
                (0, _) => {}
                (1, Change::Write { offset, bytes }) => {
                    let sectors = (*offset..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES));
                    for (offset, sector) in sectors.filter(|_| random.random()) {
                        Change::Write { offset, bytes: sector.to_vec() }.apply(&mut self.synced);
                    }
                }
                _ => change.apply(&mut self.synced),
            }
        }
        self.current.clone_from(&self.synced);
    }
}

impl Change {
    fn apply(&self, image: &mut Vec<u8>) {
        match self {
            Self::SetLen(len) => set_len(image, *len),
            Self::Write { offset, bytes } => {
                let end = offset + bytes.len();
                set_len(image, image.len().max(end));
                if let Some(target) = image.get_mut(*offset..end) {
                    target.copy_from_slice(bytes);
                }
            }
        }
    }
}

/// Like `Vec::resize`, which is slow in a debug build because it writes byte by byte.
fn set_len(image: &mut Vec<u8>, len: usize) {
    image.truncate(len);
    image.extend_from_slice(&vec![0; len - image.len()]);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_loss_of_power_keeps_synced_writes_and_keeps_drops_or_tears_the_others() {
        let mut outcomes = BTreeSet::new();
        for seed in 0..50 {
            let mut file = File::default();
            file.change(Change::Write { offset: 0, bytes: vec![1; 10] });
            file.sync();
            file.change(Change::Write { offset: 10, bytes: vec![2; 2 * SECTOR_BYTES] });
            file.lose_power(&mut crate::random::of_seed(seed));
            assert_eq!(file.current[..10], [1; 10]);
            outcomes.insert([10, 10 + SECTOR_BYTES].map(|at| file.current.get(at) == Some(&2)));
        }
        assert_eq!(outcomes.len(), 4, "each sector is kept or lost by itself");
    }
}
