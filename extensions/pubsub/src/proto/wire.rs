//! What the two services send to other nodes. These types are frozen; a message may gain fields at its end.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starlings_runtime::internal::services::Form;

use super::name::Name;

/// The number of the message [`Items`]. The numbers 1 and 2 belong to `Facts`.
pub(crate) const ITEMS: u32 = 3;

/// The number of the message [`Ack`].
pub(crate) const ACK: u32 = 4;

/// A value of the program.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Encoded {
    pub(crate) form: Form,
    pub(crate) bytes: Bytes,
}

/// Identifies a link by the epochs of its two ends. Epochs start at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Epochs {
    pub(crate) sender: u64,
    /// Zero while the sender does not know it.
    pub(crate) receiver: u64,
}

/// Consecutive items of a link, which are numbered from 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Items {
    pub(crate) epochs: Epochs,
    /// The number of the item before the first one.
    pub(crate) after: u64,
    pub(crate) items: Vec<Item>,
}

/// Acknowledges all items up to a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ack {
    pub(crate) epochs: Epochs,
    pub(crate) received: u64,
}

/// One element of the ordered stream from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Item {
    /// The first item. If the sender has published before, the receiver may have missed events.
    Opened {
        has_published: bool,
    },
    Event {
        topic: Name,
        event: Encoded,
    },
    /// Events of one topic did not fit into the queue.
    Dropped {
        topic: Name,
        count: u64,
    },
    /// Events did not fit into the queue, and neither did their counts.
    DroppedUncounted,
    /// The sender is shutting down, and will publish nothing more.
    Closed,
}

/// The key of the fact for one presence entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EntryKey {
    pub(crate) topic: Name,
    pub(crate) serial: u64,
}

/// The value of that fact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EntryValue {
    pub(crate) key: Name,
    pub(crate) meta: Encoded,
}

#[cfg(test)]
mod tests {
    use starlings_replication::internal::proto::batch::encode;

    use super::*;

    #[test]
    fn the_bytes_do_not_change() {
        let topic = Name::new("t").unwrap();
        let value = Encoded { form: 9, bytes: Bytes::from_static(b"x") };
        let epochs = Epochs { sender: 1, receiver: 2 };
        let items = vec![
            Item::Opened { has_published: true },
            Item::Event { topic: topic.clone(), event: value.clone() },
            Item::Dropped { topic: topic.clone(), count: 7 },
            Item::DroppedUncounted,
            Item::Closed,
        ];
        assert_eq!(
            encode(&Items { epochs, after: 3, items }),
            b"\x01\x02\x03\x05\x00\x01\x01\x01t\x09\x01x\x02\x01t\x07\x03\x04"
        );
        assert_eq!(encode(&Ack { epochs, received: 8 }), b"\x01\x02\x08");
        assert_eq!(encode(&EntryKey { topic: topic.clone(), serial: 5 }), b"\x01t\x05");
        assert_eq!(encode(&EntryValue { key: topic, meta: value }), b"\x01t\x09\x01x");
    }
}
