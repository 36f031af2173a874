//! The thread-local context in which messages are decoded. It binds pids to the node that received them, and tells a
//! message which session it arrived on.
//!
//! An `Origin` comes from the session, so one peer cannot speak for another. Relayed messages would need a signed
//! origin.

use std::any::Any;
use std::cell::RefCell;
use std::marker::PhantomData;
use std::mem::ManuallyDrop;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::codec::WireError;
use crate::codec::context::explanation_of;
use crate::identity::NodeInstance;
use crate::node::Node;
use crate::remote::peer::Peer;

thread_local! {
    /// The node that this thread is decoding for, and the peer that sent the bytes. serde cannot pass a context, but
    /// postcard never awaits, so a guard on the decoder's stack is enough. The guard empties it, so it needs no
    /// destructor, and works while the thread exits.
    static DECODING: ManuallyDrop<RefCell<Option<OwnedSource>>> =
        const { ManuallyDrop::new(RefCell::new(None)) };
}

/// The peer that sent the bytes, and the node that decodes them.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) node: &'a Node,
    pub(crate) from: &'a Arc<Peer>,
}

/// A [`Source`] that can be stored.
#[derive(Debug)]
struct OwnedSource {
    node: Node,
    from: Arc<Peer>,
}

/// Marks this thread as decoding, until it is dropped. Guards can be nested.
#[derive(Debug)]
pub(crate) struct Decoding {
    before: Option<OwnedSource>,
    /// Makes the guard `!Send`.
    _thread: PhantomData<*const ()>,
}

/// Binds the pids that this thread decodes to the source's node.
pub(crate) fn decoding(source: Source<'_>) -> Decoding {
    let here = OwnedSource { node: source.node.clone(), from: Arc::clone(source.from) };
    let before = DECODING.with(|slot| slot.replace(Some(here)));
    Decoding { before, _thread: PhantomData }
}

impl Drop for Decoding {
    fn drop(&mut self) {
        DECODING.with(|slot| slot.replace(self.before.take()));
    }
}

/// Runs `decode` with pids bound to the source's node. This is cheap if the thread is already decoding for that source.
pub(crate) fn decode_from<T>(source: Source<'_>, decode: impl FnOnce() -> T) -> T {
    let _decoding = decoding_unless_set(source);
    decode()
}

fn decoding_unless_set(source: Source<'_>) -> Option<Decoding> {
    let is_set = DECODING.with(|slot| {
        let here = slot.borrow();
        let is_here = |OwnedSource { node, from }: &OwnedSource| {
            node.is(source.node) && Arc::ptr_eq(from, source.from)
        };
        here.as_ref().is_some_and(is_here)
    });
    if is_set { None } else { Some(decoding(source)) }
}

/// Like [`decode_from`], for the program's own types. The error says why the value cannot be decoded, and a panic
/// during decoding becomes an error too.
pub(crate) fn decode_value_from<T>(
    source: Source<'_>,
    decode: impl FnOnce() -> Result<T, WireError>,
) -> Result<T, String> {
    decode_from(source, || decode_value(decode))
}

/// Like [`decode_value_from`], on a thread whose source is already set.
#[inline]
pub(crate) fn decode_value<T>(decode: impl FnOnce() -> Result<T, WireError>) -> Result<T, String> {
    // This avoids `catch_panic`, whose result is much larger than a message, and would be moved for every message.
    match catch_unwind(AssertUnwindSafe(decode)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(explanation_of(&error)),
        Err(panic) => Err(explain_panic(panic)),
    }
}

#[cold]
fn explain_panic(_panic: Box<dyn Any + Send>) -> String {
    "the type's `Deserialize` panicked".to_owned()
}

/// A message argument that identifies the sending node, and that the sender cannot forge.
///
/// It is encoded as zero bytes, and decodes to the peer of the session on which the message arrived.
/// In a cast that an actor inherits from its previous instance, it does not identify the original sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin(Option<NodeInstance>);

impl Origin {
    /// Creates the origin for a message from this node. The sender passes it in case the receiver is local.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        Self(Some(node.instance().clone()))
    }

    /// Returns the node that sent the message, or `None` if the value was decoded outside of a session. It is also
    /// `None` in a cast that an earlier instance of a keyed or named actor has accepted and passed on.
    #[must_use]
    pub fn instance(&self) -> Option<&NodeInstance> {
        self.0.as_ref()
    }
}

impl Serialize for Origin {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_unit_struct("Origin")
    }
}

impl<'de> Deserialize<'de> for Origin {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename = "Origin")]
        struct Nothing;

        Nothing::deserialize(deserializer)?;
        // This must never fail, because the schema of a type must not depend on where it is computed.
        let instance = |OwnedSource { node, from }: &OwnedSource| {
            from.is_owned_by(node).then(|| from.instance().clone())
        };
        Ok(Self(DECODING.with(|slot| slot.borrow().as_ref().and_then(instance))))
    }
}

/// Returns the node that this thread is decoding for, if any.
pub(crate) fn decoding_node() -> Option<Node> {
    DECODING.with(|slot| slot.borrow().as_ref().map(|source| source.node.clone()))
}

/// Returns the peer whose bytes this thread is decoding, if any.
pub(crate) fn decoding_peer() -> Option<Arc<Peer>> {
    DECODING.with(|slot| slot.borrow().as_ref().map(|source| Arc::clone(&source.from)))
}
