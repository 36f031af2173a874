//! Keeps the `Ref`s of local names and of children from nodes of release 0.1.5.
//!
//! They are encoded as names in a reserved scope, because a further variant of `Namespace` would change the key of every
//! method that takes a `Ref`. A node of 0.1.5 would decode such a name, and wait in vain for its owner.

use std::cell::Cell;

use crate::codec::Refused;
use crate::codec::envelope::Envelope;
use crate::error::CastError;
use crate::locator::Namespace;
use crate::node::Node;
use crate::remote::peer::{Peer, PutPayload};
use crate::remote::wire::Header;

const RESERVED: &[u8] = Namespace::NODES.as_bytes();

thread_local! {
    /// How many such `Ref`s this thread has encoded. serde cannot pass a context.
    static ENCODED_COUNT: Cell<u64> = const { Cell::new(0) };
}

pub(crate) fn note_encoded() {
    ENCODED_COUNT.set(ENCODED_COUNT.get() + 1);
}

/// Notices the `Ref`s of local names and children that this thread encodes from now on.
pub(crate) struct Detector {
    count_before: u64,
}

impl Detector {
    pub(crate) fn begin() -> Self {
        Self { count_before: ENCODED_COUNT.get() }
    }

    /// Fails if the peer could not use what was encoded.
    pub(crate) fn check(&self, reader: &Peer) -> Result<(), Refused> {
        if self.has_found() && reader.has_session() && !reader.runs_0_1_6_or_later() {
            return Err(refusal(reader));
        }
        Ok(())
    }

    /// Like [`Detector::check`], for a message that any peer may receive.
    pub(crate) fn check_all_peers(&self, node: &Node) -> Result<(), CastError> {
        if !self.has_found() {
            return Ok(());
        }
        let checked = node.connected_peers().iter().try_for_each(|peer| self.check(peer));
        checked.map_err(|refused| CastError::BadMessage(refused.to_string()))
    }

    pub(super) fn has_found(&self) -> bool {
        ENCODED_COUNT.get() != self.count_before
    }
}

/// Runs an encoder, and fails if it has encoded the `Ref` of a local name or a child.
///
/// # Errors
/// That, or the encoder's own error.
pub fn without_node_refs<T>(encode: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let detector = Detector::begin();
    let encoded = encode()?;
    if detector.has_found() {
        let why = "the `Ref` of a local name or a child depends on one node: give the actor a cluster name or a key";
        return Err(why.to_owned());
    }
    Ok(encoded)
}

/// Encodes a payload for a node of 0.1.5.
#[cold]
pub(super) fn encode_without(
    reader: &Peer,
    header: &Header,
    payload: PutPayload<'_>,
    out: &mut Envelope,
) -> Result<(), postcard::Error> {
    let detector = Detector::begin();
    payload(out)?;

    // These arguments are encoded before their node is chosen.
    let was_encoded = matches!(header, Header::Spawn(_) | Header::SpawnChild(..) | Header::Run(_));
    let has_scope = |part: &&[u8]| part.windows(RESERVED.len()).any(|bytes| bytes == RESERVED);
    if detector.has_found() || (was_encoded && out.range(0..out.len()).iter().any(has_scope)) {
        return Err(out.refuse(refusal(reader)));
    }
    Ok(())
}

pub(super) fn refusal(reader: &Peer) -> Refused {
    Refused::new(format_args!(
        "{} runs Starlings 0.1.5, which cannot use the `Ref` of a local name or a child: upgrade that node, or send a \
         pid",
        reader.instance().node
    ))
}
