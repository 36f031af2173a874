//! A sorted map whose clone is a snapshot: a B+ tree that copies a node when it changes one that is shared.
//!
//! Each change gives the nodes that it touches new revisions. Two trees that descend from one, and have had the same changes
//! with the same revisions, can therefore be compared quickly even if they share no node. [`spare`](super::spare) relies on that.

#![expect(clippy::indexing_slicing, reason = "places come from a search in the same node")]

mod changes;

use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use smallvec::{Array, SmallVec};

/// Most items of a leaf, and children of a branch. A change to a shared tree copies this many pointers on each level.
/// With twice as many, a change takes a third longer, and a lookup is hardly faster.
const WIDTH_MAX: usize = 24;

/// A node with fewer items or children than this is merged with its neighbour.
const WIDTH_MIN: usize = WIDTH_MAX / 4;

/// The revisions that are reserved for one change. It uses up to four on each level, and a tree has fewer than 26 levels.
const REVISIONS_PER_CHANGE: u64 = 128;

/// What a tree holds. Cheap to clone.
pub trait Item: Clone {
    /// Its key. Keys are ordered by their bytes.
    fn key(&self) -> &[u8];

    /// Whether two items with one key are equal.
    fn is_same(&self, other: &Self) -> bool;

    /// Whether two items are known to be clones of one.
    fn is_shared(&self, _other: &Self) -> bool {
        false
    }
}

/// The map.
#[derive(Debug, Clone)]
pub struct Tree<T> {
    root: Arc<Node<T>>,
    len: usize,
    /// The last revision that is reserved. Clones share it, so that they never use one revision for different nodes.
    revisions: Arc<AtomicU64>,
}

/// The revisions for the nodes that one change touches.
#[derive(Debug, Clone, Copy)]
pub(super) struct Revisions(u64);

impl Revisions {
    const fn next(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Within the node, so that a lookup follows one pointer on each level. A node is split after it has grown.
type Slots<T> = SmallVec<[T; WIDTH_MAX + 1]>;

#[derive(Debug, Clone)]
struct Node<T> {
    revision: u64,
    content: Content<T>,
}

#[derive(Debug, Clone)]
enum Content<T> {
    /// Items behind the [`head`] of their keys.
    Leaf(Slots<(u64, T)>),
    Branch(Branch<T>),
}

#[derive(Debug, Clone)]
struct Branch<T> {
    height: u8,
    /// The keys of child `n + 1` begin at bound `n`. Most copies of a branch share its bounds.
    bounds: Arc<Vec<Bound>>,
    /// The [`head`] of each bound.
    heads: SmallVec<[u64; WIDTH_MAX]>,
    children: Slots<Arc<Node<T>>>,
}

type Bound = Arc<[u8]>;

/// The first eight bytes of a key. Most comparisons need no more, and so follow no pointer.
#[inline]
pub(crate) fn head(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => key.iter().rev().fold(0, |head, byte| head >> 8 | u64::from(*byte) << 56),
    }
}

/// The places whose head is that of a key.
fn alike<S>(slots: &[S], head_of: impl Fn(&S) -> u64, key: &[u8]) -> std::ops::Range<usize> {
    let wanted = head(key);
    // In a row, and not by halves: the processor then loads the node's cache lines side by side.
    let first = slots.iter().filter(|slot| head_of(slot) < wanted).count();
    first..first + slots[first..].iter().take_while(|slot| head_of(slot) == wanted).count()
}

fn find<T: Item>(items: &[(u64, T)], key: &[u8]) -> Result<usize, usize> {
    let alike = alike(items, |(head, _)| *head, key);
    let found = items[alike.clone()].binary_search_by(|(_, item)| item.key().cmp(key));
    found.map(|at| alike.start + at).map_err(|at| alike.start + at)
}

/// Prepares a node for a change, and copies it if it is shared.
fn own<'a, T: Item>(node: &'a mut Arc<Node<T>>, revisions: &mut Revisions) -> &'a mut Node<T> {
    if Arc::strong_count(node) > 1 {
        node.prefetch();
    }
    let node = Arc::make_mut(node);
    node.revision = revisions.next();
    node
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        let root = Arc::new(Node { revision: 0, content: Content::Leaf(Slots::new()) });
        Self { root, len: 0, revisions: Arc::default() }
    }
}

impl<T: Item> Tree<T> {
    /// The number of items.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether it has none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The item with this key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&T> {
        let mut node = &*self.root;
        loop {
            match &node.content {
                Content::Leaf(items) => return Some(&items[find(items, key).ok()?].1),
                Content::Branch(branch) => node = &branch.children[branch.find(key)],
            }
        }
    }

    /// The same, to change all of it but its key.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut revisions = self.reserve_revisions();
        let mut node = &mut self.root;
        loop {
            match &mut own(node, &mut revisions).content {
                Content::Leaf(items) => return find(items, key).ok().map(|at| &mut items[at].1),
                Content::Branch(branch) => {
                    let at = branch.find(key);
                    node = &mut branch.children[at];
                }
            }
        }
    }

    /// Inserts an item, and returns the one that previously had its key.
    pub fn insert(&mut self, item: T) -> Option<T> {
        self.insert_with(item, self.reserve_revisions())
    }

    /// Takes the item with this key out.
    pub fn remove(&mut self, key: &[u8]) -> Option<T> {
        self.remove_with(key, self.reserve_revisions())
    }

    /// Reserves the revisions for one change. They may be used again only for the same change to an equal tree.
    pub(super) fn reserve_revisions(&self) -> Revisions {
        Revisions(self.revisions.fetch_add(REVISIONS_PER_CHANGE, Ordering::Relaxed))
    }

    pub(super) fn insert_with(&mut self, item: T, mut revisions: Revisions) -> Option<T> {
        let root = own(&mut self.root, &mut revisions);
        let before = root.insert(item, &mut revisions);
        if let Some((bound, right)) = root.split(&mut revisions) {
            let content = Content::Branch(Branch {
                height: root.height() + 1,
                heads: SmallVec::from_slice(&[head(&bound)]),
                children: [Arc::clone(&self.root), right].into_iter().collect(),
                bounds: Arc::new(vec![bound]),
            });
            self.root = Arc::new(Node { revision: revisions.next(), content });
        }
        self.len += usize::from(before.is_none());
        before
    }

    pub(super) fn remove_with(&mut self, key: &[u8], mut revisions: Revisions) -> Option<T> {
        self.get(key)?;
        let removed = own(&mut self.root, &mut revisions).remove(key, &mut revisions);
        if let Content::Branch(branch) = &self.root.content
            && let [only] = &branch.children[..]
        {
            self.root = Arc::clone(only);
        }
        self.len -= 1;
        removed
    }

    /// Whether a clone or a cursor has the same root, so that a change would copy its whole path.
    pub(super) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.root) > 1
    }

    /// The items from a key on, in order. Later changes of the tree do not show.
    #[must_use]
    pub fn from(&self, key: &[u8]) -> Cursor<T> {
        let mut path = Vec::with_capacity(usize::from(self.root.height()) + 1);
        let mut node = &self.root;
        loop {
            match &node.content {
                Content::Leaf(items) => {
                    let at = find(items, key).unwrap_or_else(|at| at);
                    path.push((Arc::clone(node), at));
                    return Cursor { path };
                }
                Content::Branch(branch) => {
                    let at = branch.find(key);
                    path.push((Arc::clone(node), at + 1));
                    node = &branch.children[at];
                }
            }
        }
    }

    /// The last item before a key, or of all.
    #[must_use]
    pub fn last_before(&self, key: Option<&[u8]>) -> Option<&T> {
        self.root.last_before(key)
    }
}

impl<T: Item> Node<T> {
    const fn height(&self) -> u8 {
        match &self.content {
            Content::Leaf(_) => 0,
            Content::Branch(branch) => branch.height,
        }
    }

    fn width(&self) -> usize {
        match &self.content {
            Content::Leaf(items) => items.len(),
            Content::Branch(branch) => branch.children.len(),
        }
    }

    /// Reads a word of each part. These loads miss the cache side by side; those of a clone wait for each other, since
    /// each is an atomic operation.
    fn prefetch(&self) {
        black_box::<usize>(match &self.content {
            Content::Leaf(items) => items.iter().map(|(_, item)| item.key().len()).sum(),
            Content::Branch(branch) => branch.children.iter().map(Arc::strong_count).sum(),
        });
    }

    fn insert(&mut self, item: T, revisions: &mut Revisions) -> Option<T> {
        match &mut self.content {
            Content::Leaf(items) => match find(items, item.key()) {
                Ok(at) => Some(std::mem::replace(&mut items[at].1, item)),
                Err(at) => {
                    items.insert(at, (head(item.key()), item));
                    None
                }
            },
            Content::Branch(branch) => {
                let at = branch.find(item.key());
                let before = own(&mut branch.children[at], revisions).insert(item, revisions);
                branch.split_child(at, revisions);
                before
            }
        }
    }

    fn remove(&mut self, key: &[u8], revisions: &mut Revisions) -> Option<T> {
        match &mut self.content {
            Content::Leaf(items) => find(items, key).ok().map(|at| items.remove(at).1),
            Content::Branch(branch) => {
                let at = branch.find(key);
                let removed = own(&mut branch.children[at], revisions).remove(key, revisions);
                if branch.children[at].width() < WIDTH_MIN {
                    let left = at.saturating_sub(1);
                    let right = Arc::unwrap_or_clone(branch.children.remove(left + 1));
                    let bound = Arc::make_mut(&mut branch.bounds).remove(left);
                    branch.heads.remove(left);
                    own(&mut branch.children[left], revisions).append(bound, right);
                    branch.split_child(left, revisions);
                }
                removed
            }
        }
    }

    /// Cuts the upper half off a node that is too wide.
    fn split(&mut self, revisions: &mut Revisions) -> Option<(Bound, Arc<Self>)> {
        let half = Some(self.width()).filter(|width| *width > WIDTH_MAX)? / 2;
        let (bound, content) = match &mut self.content {
            Content::Leaf(items) => {
                (items[half].1.key().into(), Content::Leaf(split_off(items, half)))
            }
            Content::Branch(left) => {
                let bounds = Arc::make_mut(&mut left.bounds);
                let right = Branch {
                    height: left.height,
                    bounds: Arc::new(bounds.split_off(half)),
                    heads: split_off(&mut left.heads, half),
                    children: split_off(&mut left.children, half),
                };
                left.heads.pop();
                (bounds.pop()?, Content::Branch(right))
            }
        };
        Some((bound, Arc::new(Self { revision: revisions.next(), content })))
    }

    fn append(&mut self, bound: Bound, right: Self) {
        match (&mut self.content, right.content) {
            (Content::Leaf(items), Content::Leaf(more)) => items.extend(more),
            (Content::Branch(branch), Content::Branch(more)) => {
                branch.heads.extend([head(&bound)].into_iter().chain(more.heads));
                let bounds = [bound].into_iter().chain(more.bounds.iter().cloned());
                Arc::make_mut(&mut branch.bounds).extend(bounds);
                branch.children.extend(more.children);
            }
            _ => unreachable!("neighbours have the same height"),
        }
    }

    fn last_before(&self, key: Option<&[u8]>) -> Option<&T> {
        match &self.content {
            Content::Leaf(items) => {
                let place = |key| find(items, key).unwrap_or_else(|at| at);
                items[..key.map_or(items.len(), place)].last().map(|(_, item)| item)
            }
            Content::Branch(branch) => {
                let at = key.map_or(branch.heads.len(), |key| branch.find(key));
                let before = || branch.children[..at].last()?.last_before(None);
                branch.children[at].last_before(key).or_else(before)
            }
        }
    }
}

impl<T: Item> Branch<T> {
    /// The place of the child that a key belongs in.
    fn find(&self, key: &[u8]) -> usize {
        let alike = alike(&self.heads, |head| *head, key);
        // The bounds lie elsewhere in memory.
        if alike.is_empty() {
            return alike.start;
        }
        alike.start + self.bounds[alike].partition_point(|bound| **bound <= *key)
    }

    fn split_child(&mut self, at: usize, revisions: &mut Revisions) {
        if self.children[at].width() > WIDTH_MAX
            && let Some((bound, right)) = own(&mut self.children[at], revisions).split(revisions)
        {
            self.heads.insert(at, head(&bound));
            Arc::make_mut(&mut self.bounds).insert(at, bound);
            self.children.insert(at + 1, right);
        }
    }
}

fn split_off<A: Array>(slots: &mut SmallVec<A>, at: usize) -> SmallVec<A> {
    let rest = slots.drain(at..).collect();
    // Two neighbours that were merged may have outgrown their node.
    slots.shrink_to_fit();
    rest
}

/// A place in a snapshot of a tree.
#[derive(Debug, Clone)]
pub struct Cursor<T> {
    /// The nodes from the root down, each with the part that comes next.
    path: Vec<(Arc<Node<T>>, usize)>,
}

impl<T: Item> Cursor<T> {
    /// The next item, which stays the next one.
    pub fn peek(&mut self) -> Option<&T> {
        self.settle().map(|(items, next)| &items[*next].1)
    }

    /// The next item, without a clone.
    pub fn advance(&mut self) -> Option<&T> {
        self.settle().map(|(items, next)| &items[std::mem::replace(next, *next + 1)].1)
    }

    /// Goes to the leaf that has the next item.
    fn settle(&mut self) -> Option<(&[(u64, T)], &mut usize)> {
        while let Some((node, next)) = self.path.last_mut() {
            match &node.content {
                _ if *next >= node.width() => drop(self.path.pop()),
                Content::Leaf(_) => break,
                Content::Branch(branch) => {
                    let child = Arc::clone(&branch.children[std::mem::replace(next, *next + 1)]);
                    child.prefetch();
                    self.path.push((child, 0));
                }
            }
        }
        let (node, next) = self.path.last_mut()?;
        if let Content::Leaf(items) = &node.content { Some((items, next)) } else { None }
    }
}

impl<T: Item> Iterator for Cursor<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        self.advance().cloned()
    }
}

#[cfg(test)]
mod tests;
