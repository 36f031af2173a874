//! The replication status that every service reports: how much data it holds, and how far behind other nodes are.

use starlings_runtime::{NodeId, NodeInstance};

use super::batch::{self, Batch, Message, Need};

/// The message number of the status request to a node's directory. The answer has one message with this number for each
/// service.
pub const HOLDINGS: u32 = 1;

/// How much data one replicated service holds on a node at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holding {
    /// The local name of the service.
    pub service: String,
    /// The version of the service that the node runs.
    pub version: u32,
    /// The number of records that the node owns, such as its names or the entries of a cache.
    pub own: u64,
    /// The number of records that the node has replicated from other nodes.
    pub copied: u64,
    /// The nodes that have not yet received all of this node's changes, each with the number that it is missing.
    pub behind: Vec<(NodeId, u64)>,
}

impl Holding {
    /// Creates a summary from the numbers of owned and replicated records, and the number of changes that each node is
    /// missing.
    pub fn new<'a>(
        own: usize,
        copied: usize,
        behind: impl Iterator<Item = (&'a NodeInstance, u64)>,
    ) -> Self {
        let behind = behind.filter(|(_, lacks)| *lacks > 0);
        let behind = behind.map(|(peer, lacks)| (peer.node.clone(), lacks)).collect();
        Self { own: own as u64, copied: copied as u64, behind, ..Self::default() }
    }

    /// Appends this to an answer.
    #[doc(hidden)]
    pub fn write(&self, answer: &mut Batch) {
        let Self { service, version, own, copied, behind } = self;
        let fields = batch::encode(&(service, version, own, copied, behind));
        answer.push(HOLDINGS, Need::Optional, &fields);
    }

    /// Reads one service from an answer.
    #[must_use]
    #[doc(hidden)]
    pub fn read(message: &Message<'_>) -> Option<Self> {
        let fields = (message.number == HOLDINGS).then(|| message.read())??;
        let ((service, version, own, copied, behind), _) = fields;
        Some(Self { service, version, own, copied, behind })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a later build may add fields.
    #[test]
    fn holding_comes_back_as_written_also_with_later_fields() {
        let behind = vec![("b@h".parse().unwrap(), 7)];
        let holding = Holding { service: "one".to_owned(), version: 2, own: 3, copied: 4, behind };
        let mut answer = Batch::default();
        holding.write(&mut answer);
        let mut fields = batch::read(&answer.into_bytes()).unwrap()[0].body.to_vec();
        fields.extend(b"later");
        let message = Message { number: HOLDINGS, is_required: false, body: &fields };
        assert_eq!(Holding::read(&message), Some(holding));
        assert_eq!(Holding::read(&Message { number: 9, ..message }), None);
    }
}
