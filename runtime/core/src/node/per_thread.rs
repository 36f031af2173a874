//! Copies, one for each thread, of what a spawn or an exit writes: counts, and the reference counts of shared values.
//!
//! A cache line that all threads write moves between their cores for each write. Every actor refers to its node, to its
//! node's [`Peer`] and to the timings of its type. So it refers to them through a handle of the thread that spawned it.
//!
//! Only the counter of serials and the sharded table of actors are shared: pids are ordered by their creation, and a
//! shutdown relies on that order.

use std::cell::Cell;
use std::num::NonZero;
use std::ops::Deref;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::{Node, NodeInner};
use crate::remote::peer::Peer;

/// The most copies of a value. Further threads share them.
const COPIES_MAX: usize = 64;

/// A value that shares its cache lines with no other, nor with the reference counts of an `Arc` that holds it.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct Padded<T>(pub(crate) T);

impl<T> Deref for Padded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// About one value for each thread.
#[derive(Debug)]
pub(crate) struct PerThread<T>(Box<[Padded<T>]>);

impl<T: Default> Default for PerThread<T> {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let copies = (2 * cores).next_power_of_two().min(COPIES_MAX);
        Self((0..copies).map(|_| Padded::default()).collect())
    }
}

impl<T> PerThread<T> {
    /// The calling thread's value.
    #[inline]
    #[expect(clippy::indexing_slicing, reason = "the length is a power of two")]
    pub(crate) fn here(&self) -> &T {
        &self.0[thread_number() & (self.0.len() - 1)]
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(Deref::deref)
    }
}

/// Numbers the threads from 1, in the order in which they first ask.
#[inline]
fn thread_number() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local!(static NUMBER: Cell<usize> = const { Cell::new(0) });
    if NUMBER.get() == 0 {
        NUMBER.set(THREADS.fetch_add(1, Ordering::Relaxed) + 1);
    }
    NUMBER.get()
}

/// What a [`Node`] points to: the original handle of the node, or that of one thread.
#[repr(align(64))]
pub(crate) struct NodeHandle {
    inner: Arc<NodeInner>,
    /// The handle that weak references point to, unless this is it.
    original: Option<Arc<Self>>,
}

impl NodeHandle {
    pub(crate) fn new(inner: NodeInner) -> Self {
        Self { inner: Arc::new(inner), original: None }
    }
}

impl Deref for NodeHandle {
    type Target = NodeInner;

    fn deref(&self) -> &NodeInner {
        &self.inner
    }
}

/// One thread's handles of a node.
#[derive(Default)]
pub(super) struct Handles {
    node: Mutex<Weak<NodeHandle>>,
    own_peer: OnceLock<Arc<Peer>>,
}

impl Node {
    /// The handle that lives for as long as any handle of this node.
    pub(crate) fn original(&self) -> &Arc<NodeHandle> {
        self.0.original.as_ref().unwrap_or(&self.0)
    }

    /// Returns a handle of this node whose clones write only memory of the calling thread.
    pub(crate) fn for_this_thread(&self) -> Self {
        let mut known = self.0.handles.here().node.lock();
        Self(known.upgrade().unwrap_or_else(|| {
            let inner = Arc::clone(&self.0.inner);
            let handle =
                Arc::new(NodeHandle { inner, original: Some(Arc::clone(self.original())) });
            *known = Arc::downgrade(&handle);
            handle
        }))
    }

    /// Returns the calling thread's [alias](Peer::alias) of this node's own peer.
    pub(super) fn own_peer_alias(&self) -> Arc<Peer> {
        let alias = || Arc::new(Peer::alias(self.own_peer()));
        Arc::clone(self.0.handles.here().own_peer.get_or_init(alias))
    }
}
