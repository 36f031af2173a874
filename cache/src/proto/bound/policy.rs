//! The eviction policy: S3-FIFO, over the hashes of keys.
//!
//! ```text
//!   added ──▶ Small ── read meanwhile ──▶ Main ◀─┐ read meanwhile
//!               │                          │  └──┘
//!               ▼                          ▼
//!             Ghost ── added again ──▶ (Main)     forgotten
//! ```
//!
//! Invariant: the entries in `Small` and `Main` weigh at most the capacity, and include the entry that was added last,
//! unless it alone weighs more. So a value as large as the whole limit is kept, on any machine.
//!
//! # Source
//! Yang et al. 2023, "FIFO queues are all you need for cache eviction".

use hashbrown::HashTable;

use crate::proto::table::{PARTS, inner, part_of};

/// Once `Small` holds more than the capacity divided by this number, its entries are evicted before those of `Main`.
const SMALL_DIVISOR: u64 = 10;

/// The maximum number of entries that one addition spares because they were read. Beyond it, entries are evicted even if
/// they were read, so that an addition stays fast in a large cache in which everything is read.
const SPARED_MAX: usize = 256;

/// The number of nodes that are stored together. The list grows row by row, so growing never has to move all nodes.
const ROW: usize = 4096;

/// No node.
const NONE: u32 = u32::MAX;

/// The queue that an entry is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QueueKind {
    /// Newly added, and on probation until it reaches the front of the queue.
    Small,
    /// Read again, or added again after its eviction.
    Main,
    /// Evicted from `Small`. Only its hash is remembered.
    Ghost,
    /// Never evicted; has no weight.
    Pinned,
    /// An unused node.
    Free,
}

const QUEUES: usize = 5;

#[derive(Debug)]
struct Node {
    hash: u64,
    weight: u32,
    before: u32,
    after: u32,
    kind: QueueKind,
}

/// A doubly linked list of nodes, oldest first.
#[derive(Debug, Clone, Copy)]
struct Queue {
    first: u32,
    last: u32,
    len: usize,
    weight: u64,
}

#[derive(Debug)]
pub(super) struct Policy {
    capacity: u64,
    /// In rows of [`ROW`].
    nodes: Vec<Vec<Node>>,
    /// One table for each part of the hash space, so that a table is small when it has to grow.
    by_hash: Vec<HashTable<u32>>,
    queues: [Queue; QUEUES],
}

#[expect(clippy::indexing_slicing, reason = "nodes are never removed")]
fn node_of(nodes: &[Vec<Node>], node: u32) -> &Node {
    &nodes[node as usize / ROW][node as usize % ROW]
}

impl Policy {
    pub(super) fn new(capacity: u64) -> Self {
        let empty = Queue { first: NONE, last: NONE, len: 0, weight: 0 };
        let by_hash = vec![HashTable::new(); PARTS];
        Self { capacity, nodes: Vec::new(), by_hash, queues: [empty; QUEUES] }
    }

    /// Records an entry, which may be present already. Returns the entries to evict to make room, or the entry itself if
    /// it alone exceeds the capacity. `take_read` returns whether an entry was read since the last call for it.
    pub(super) fn add(
        &mut self,
        hash: u64,
        weight: u32,
        take_read: impl Fn(u64) -> bool,
    ) -> Vec<u64> {
        let node = self.find(hash).unwrap_or_else(|| self.take_node(hash));
        let kind = match self.node(node).kind {
            QueueKind::Main | QueueKind::Ghost => QueueKind::Main,
            QueueKind::Small | QueueKind::Pinned | QueueKind::Free => QueueKind::Small,
        };
        self.set(node, kind, weight);
        if u64::from(weight) > self.capacity {
            self.free(node);
            return vec![hash];
        }
        self.make_room(node, take_read)
    }

    /// Records an entry that is never evicted.
    pub(super) fn add_fixed(&mut self, hash: u64) {
        let node = self.find(hash).unwrap_or_else(|| self.take_node(hash));
        self.set(node, QueueKind::Pinned, 0);
    }

    /// Whether an entry is kept.
    pub(super) fn has(&self, hash: u64) -> bool {
        self.find(hash).is_some_and(|node| self.node(node).kind != QueueKind::Ghost)
    }

    /// Forgets a removed entry. If the policy evicted it, its hash stays in `Ghost`.
    pub(super) fn remove(&mut self, hash: u64) {
        if let Some(node) = self.find(hash).filter(|node| self.node(*node).kind != QueueKind::Ghost)
        {
            self.free(node);
        }
    }

    fn make_room(&mut self, newest: u32, take_read: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut evicted = Vec::new();
        let mut spared = 0;
        while self.queue(QueueKind::Small).weight + self.queue(QueueKind::Main).weight
            > self.capacity
        {
            let is_small_first =
                self.queue(QueueKind::Small).weight > self.capacity / SMALL_DIVISOR;
            let small = self.oldest(QueueKind::Small, newest);
            let main = self.oldest(QueueKind::Main, newest);
            let oldest = if is_small_first { small.or(main) } else { main.or(small) };
            let Some(oldest) = oldest else { break };
            let &Node { hash, weight, kind, .. } = self.node(oldest);
            if spared < SPARED_MAX && take_read(hash) {
                spared += 1;
                self.set(oldest, QueueKind::Main, weight);
                continue;
            }
            evicted.push(hash);
            if kind == QueueKind::Small {
                self.set(oldest, QueueKind::Ghost, 0);
            } else {
                self.free(oldest);
            }
        }
        // Keep half as many ghosts as there are entries. A key that returns later than that is treated as new.
        while self.queue(QueueKind::Ghost).len
            > (self.queue(QueueKind::Small).len + self.queue(QueueKind::Main).len) / 2
        {
            self.free(self.queue(QueueKind::Ghost).first);
        }
        evicted
    }

    /// The oldest node in a queue, other than `except`.
    fn oldest(&self, kind: QueueKind, except: u32) -> Option<u32> {
        let first = self.queue(kind).first;
        let oldest = if first == except { self.node(first).after } else { first };
        (oldest != NONE).then_some(oldest)
    }

    fn find(&self, hash: u64) -> Option<u32> {
        let table = self.by_hash.get(part_of(hash))?;
        table.find(inner(hash), |node| self.node(*node).hash == hash).copied()
    }

    /// Allocates a node for an entry. The node is still in the `Free` queue.
    fn take_node(&mut self, hash: u64) -> u32 {
        let free = self.queue(QueueKind::Free).first;
        let node = if free == NONE { self.add_node(hash) } else { free };
        self.node_mut(node).hash = hash;
        let nodes = &self.nodes;
        let hash_of = |node: &u32| inner(node_of(nodes, *node).hash);
        if let Some(table) = self.by_hash.get_mut(part_of(hash)) {
            table.insert_unique(inner(hash), node, hash_of);
        }
        node
    }

    fn add_node(&mut self, hash: u64) -> u32 {
        if self.nodes.last().is_none_or(|row| row.len() == ROW) {
            self.nodes.push(Vec::new());
        }
        let before = (self.nodes.len() - 1) * ROW;
        let Some(row) = self.nodes.last_mut() else { return NONE };
        let node = u32::try_from(before + row.len()).unwrap_or(NONE);
        row.push(Node { hash, weight: 0, before: NONE, after: NONE, kind: QueueKind::Free });
        self.link(node, QueueKind::Free, 0);
        node
    }

    fn free(&mut self, node: u32) {
        let hash = self.node(node).hash;
        let table = self.by_hash.get_mut(part_of(hash));
        if let Some(Ok(found)) = table.map(|it| it.find_entry(inner(hash), |it| *it == node)) {
            found.remove();
        }
        self.set(node, QueueKind::Free, 0);
    }

    /// Moves a node to the back of a queue. A node that stays in `Small` keeps its position.
    fn set(&mut self, node: u32, kind: QueueKind, weight: u32) {
        let &Node { kind: old, weight: old_weight, before, after, .. } = self.node(node);
        if kind == old && kind == QueueKind::Small {
            let queue = self.queue_mut(kind);
            queue.weight = queue.weight - u64::from(old_weight) + u64::from(weight);
            self.node_mut(node).weight = weight;
            return;
        }
        let queue = self.queue_mut(old);
        queue.len -= 1;
        queue.weight -= u64::from(old_weight);
        if before == NONE {
            queue.first = after;
        }
        if after == NONE {
            queue.last = before;
        }
        if before != NONE {
            self.node_mut(before).after = after;
        }
        if after != NONE {
            self.node_mut(after).before = before;
        }
        self.link(node, kind, weight);
    }

    fn link(&mut self, node: u32, kind: QueueKind, weight: u32) {
        let queue = self.queue_mut(kind);
        let last = std::mem::replace(&mut queue.last, node);
        queue.len += 1;
        queue.weight += u64::from(weight);
        if last == NONE {
            queue.first = node;
        } else {
            self.node_mut(last).after = node;
        }
        let node = self.node_mut(node);
        node.before = last;
        node.after = NONE;
        node.kind = kind;
        node.weight = weight;
    }

    fn node(&self, node: u32) -> &Node {
        node_of(&self.nodes, node)
    }

    #[expect(clippy::indexing_slicing, reason = "nodes are never removed")]
    fn node_mut(&mut self, node: u32) -> &mut Node {
        &mut self.nodes[node as usize / ROW][node as usize % ROW]
    }

    #[expect(clippy::indexing_slicing, reason = "there is a queue for each kind")]
    fn queue(&self, kind: QueueKind) -> &Queue {
        &self.queues[kind as usize]
    }

    #[expect(clippy::indexing_slicing, reason = "there is a queue for each kind")]
    fn queue_mut(&mut self, kind: QueueKind) -> &mut Queue {
        &mut self.queues[kind as usize]
    }
}
