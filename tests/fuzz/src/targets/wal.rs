//! The write-ahead logs of a tables file, compared with a model of what was saved.
//!
//! Each part of the input is one step, and its first byte selects the kind.

use bytes::Bytes;
use starlings_tables::fuzzing::{Contents, Entry, MemoryFile};

use crate::parts;

/// A save: the number of entries that it replaces, the point at which a crash interrupts it, and the data of its entries.
pub(crate) const SAVE: u8 = 0;
/// A background checkpoint.
pub(crate) const CHECKPOINT: u8 = 1;
/// A restart of the node.
pub(crate) const RESTART: u8 = 2;
/// Damage to a copy of the file: a little-endian `u16` offset, and the bits to flip from there on.
pub(crate) const DAMAGE: u8 = 3;
/// A record with a correct checksum around any payload. It ends the script, because the model cannot follow it.
pub(crate) const PAYLOAD: u8 = 4;

/// Where the first mark begins. A changed format number before it is detected by the database, which this target lacks.
const MARKS_AT: usize = 512;

/// Runs a script.
pub fn run(bytes: &[u8]) {
    outcome(bytes);
}

/// Runs a script, and returns what the last start has read, or `None` if it has refused the file.
pub(crate) fn outcome(bytes: &[u8]) -> Option<Contents> {
    let (mut file, mut model) = (MemoryFile::default(), Contents::default());
    let mut last_read = None;
    for (kind, data) in parts(bytes).filter_map(<[u8]>::split_first) {
        match (kind % 5, data) {
            (SAVE, [replaced, crash, data @ ..]) => {
                save(&mut file, &mut model, *replaced, *crash, data);
            }
            (CHECKPOINT, _) => file.checkpoint(),
            (RESTART, _) => file.restart(),
            (DAMAGE, [low, high, flips @ ..]) => {
                last_read = file.recover(&damaged(&file, u16::from_le_bytes([*low, *high]), flips));
                assert!(last_read.as_ref().is_none_or(|it| *it == model), "damage went unnoticed");
                continue;
            }
            (PAYLOAD, payload) => {
                file.append_payload(payload);
                return file.recover(&file.image());
            }
            _ => continue,
        }
        last_read = file.recover(&file.image());
        assert_eq!(last_read.as_ref(), Some(&model), "a start must read the reported saves");
    }
    last_read
}

fn save(file: &mut MemoryFile, model: &mut Contents, replaced: u8, crash: u8, data: &[u8]) {
    let (model_before, mut torn) = (model.clone(), file.image());
    let kept = (model.entries.len() as u64).saturating_sub(u64::from(replaced % 4));
    let entry = |data: &[u8]| match data {
        [term] => Entry::Term(u64::from(*term)),
        _ => Entry::Ops(vec![Bytes::copy_from_slice(data)]),
    };
    let entries: Vec<_> = data.chunks(128).map(entry).collect();
    model.saves += 1;
    model.entries.split_off(&(kept + 1));
    model.entries.extend((kept + 1..).zip(entries.clone()));
    if !file.save(kept, entries) {
        return;
    }

    // The crash comes before the mark is written, when only some of the record has reached the disk.
    let image = file.image();
    let logs = image.len() - MemoryFile::LOGS_BYTES..image.len();
    let first = logs.clone().find(|at| image[*at] != torn[*at]).expect("the record is written");
    let written = first..logs.end.min(first + usize::from(crash));
    torn[written.clone()].copy_from_slice(&image[written]);
    let read = file.recover(&torn).expect("an interrupted save is not damage");
    assert!(read == model_before || read == *model, "a save must be complete or absent");
}

fn damaged(file: &MemoryFile, offset: u16, flips: &[u8]) -> Vec<u8> {
    let mut image = file.image();
    let at = (usize::from(offset) % image.len()).max(MARKS_AT);
    image[at..].iter_mut().zip(flips).for_each(|(byte, flip)| *byte ^= flip);
    image
}
