//! Keeps `Ref`s to pids and to process groups from nodes of release 0.1.4.
//!
//! They are encoded as names in reserved scopes, because a further variant of `Namespace` would change the key of every
//! method that takes a `Ref`. A node of 0.1.4 would decode such a name, and wait in vain for its owner.

use std::cell::Cell;

use crate::codec::Refused;
use crate::codec::envelope::Envelope;
use crate::error::CastError;
use crate::node::Node;
use crate::remote::peer::{Peer, PutPayload};
use crate::remote::wire::Header;

/// The beginning of all reserved scopes.
const RESERVED: &[u8] = b"starlings.ref.";

thread_local! {
    /// How many such `Ref`s this thread has encoded. serde cannot pass a context.
    static ENCODED_COUNT: Cell<u64> = const { Cell::new(0) };
}

pub(crate) fn note_encoded() {
    ENCODED_COUNT.set(ENCODED_COUNT.get() + 1);
}

/// Notices the `Ref`s in reserved scopes that this thread encodes from now on.
pub(crate) struct Detector {
    count_before: u64,
}

impl Detector {
    pub(crate) fn begin() -> Self {
        Self { count_before: ENCODED_COUNT.get() }
    }

    /// Fails if the peer could not use what was encoded.
    pub(crate) fn check(&self, reader: &Peer) -> Result<(), Refused> {
        if self.has_found() && reader.has_session() && !reader.knows_extended_headers() {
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

/// Encodes a payload for a node of 0.1.4.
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
        "{} runs Starlings 0.1.4, which cannot use a `Ref` to a pid or to a process group: upgrade that node, or send the \
         pid or the name of the group",
        reader.instance().node
    ))
}
