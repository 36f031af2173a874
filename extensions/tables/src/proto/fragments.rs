//! Cuts long messages into fragments, and joins them again.
//!
//! A message above 64 KiB would leave the service lane, and wait for the program's threads, with all later ones behind it.
//! Fragments arrive in order. If one is lost, so is its message, which the protocol sends again like any other.
//!
//! Connections queue the tables' messages instead of refusing them, because windows already bound them, and a refused
//! fragment would lose a whole transaction.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_replication::internal::proto::batch::{Batch, Need};
use starlings_runtime::NodeInstance;
use starlings_runtime::internal::ordered::OrdMap;

use super::Sizes;
use super::wire::FRAGMENT;

/// The longest message that is joined: twice the largest transaction.
const JOINED_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Fragment {
    /// Counts the long messages of the sender.
    message: u64,
    /// Where these bytes begin in the message.
    offset: u64,
    is_last: bool,
    bytes: Bytes,
}

#[derive(Debug, Default)]
pub(super) struct Fragments {
    sent: u64,
    /// For each sender, the message that is arriving and its bytes so far.
    incoming: OrdMap<NodeInstance, (u64, Vec<u8>)>,
}

impl Fragments {
    /// Sends a batch as it is, or in fragments if it is much longer than a message of full size.
    pub(super) fn cut(&mut self, batch: Bytes, sizes: &Sizes, mut send: impl FnMut(Bytes)) {
        let size = usize::try_from(sizes.message_bytes).unwrap_or(usize::MAX).max(1);
        if batch.len() <= size.saturating_add(size / 2) {
            return send(batch);
        }
        self.sent += 1;
        for start in (0..batch.len()).step_by(size) {
            let end = batch.len().min(start + size);
            let fragment = Fragment {
                message: self.sent,
                offset: start as u64,
                is_last: end == batch.len(),
                bytes: batch.slice(start..end),
            };
            send(Batch::of(FRAGMENT, Need::Required, &fragment));
        }
    }

    /// Takes a fragment, and returns the batch that it completes, if any.
    pub(super) fn join(&mut self, from: &NodeInstance, fragment: &Fragment) -> Option<Vec<u8>> {
        if fragment.offset == 0 {
            self.incoming.insert(from.clone(), (fragment.message, Vec::new()));
        }
        let (message, bytes) = self.incoming.get_mut(from)?;
        let is_next = *message == fragment.message && bytes.len() as u64 == fragment.offset;
        if !is_next || bytes.len() + fragment.bytes.len() > JOINED_BYTES_MAX {
            return None;
        }
        bytes.extend_from_slice(&fragment.bytes);
        if fragment.is_last { self.incoming.remove(from).map(|(_, bytes)| bytes) } else { None }
    }

    pub(super) fn on_down(&mut self, peer: &NodeInstance) {
        self.incoming.remove(peer);
    }
}

#[cfg(test)]
mod tests {
    use starlings_replication::internal::proto::batch;
    use starlings_runtime::Incarnation;

    use super::*;

    #[test]
    fn fragments_of_two_messages_are_never_joined() {
        let sizes = Sizes { message_bytes: 10, ..Sizes::default() };
        let from = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(1) };
        let mut fragments = Fragments::default();
        let mut sent: Vec<Fragment> = Vec::new();
        for byte in [1, 2] {
            fragments.cut(vec![byte; 25].into(), &sizes, |bytes| {
                sent.push(batch::read(&bytes).unwrap()[0].read().unwrap().0);
            });
        }
        let mut deliver = |order: &[usize]| -> Vec<_> {
            order.iter().filter_map(|at| fragments.join(&from, &sent[*at])).collect()
        };
        assert!(deliver(&[0, 1, 5]).is_empty() && deliver(&[0, 2]).is_empty());
        assert_eq!(deliver(&[0, 3, 4, 4, 5]), [vec![2; 25]]);
    }
}
