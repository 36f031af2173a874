//! A sorted map whose clone is a snapshot: a copy-on-write B+ tree, which copies a shared node before it changes it.
//!
//! Each change gives the nodes that it touches new revisions. Clones that receive the same changes with the same revisions
//! can therefore be compared quickly, even if they share no nodes. The double buffering of the tables relies on that.
//!
//! The tree is our own, because `rpds` is slower, and `imbl` is under the MPL; presence uses it too.

#![expect(clippy::indexing_slicing, reason = "indices come from a search in the same node")]

mod changes;
mod stem;

use std::hint::black_box;
use std::slice::Iter;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use smallvec::SmallVec;

use self::stem::Stem;

/// The maximum number of items in a leaf, or children in a branch. A change to a shared tree copies this many pointers on each level.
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

impl<T: Item> Item for Arc<T> {
    fn key(&self) -> &[u8] {
        T::key(self)
    }

    fn is_same(&self, other: &Self) -> bool {
        T::is_same(self, other)
    }

    fn is_shared(&self, other: &Self) -> bool {
        Self::ptr_eq(self, other)
    }
}

/// The map.
#[derive(Debug, Clone)]
pub struct Tree<T> {
    root: Arc<Node<T>>,
    len: usize,
    /// The last revision that is reserved. Clones share it, so that they never use one revision for different nodes.
    last_revision: Arc<AtomicU64>,
}

/// The revisions for the nodes that one change touches.
#[derive(Debug, Clone, Copy)]
pub struct Revisions(u64);

impl Revisions {
    #[inline]
    const fn next(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

/// Stored inline, so that a lookup follows one pointer per level. The extra slot holds the overflow before a split.
type Slots<T> = SmallVec<T, { WIDTH_MAX + 1 }>;

#[derive(Debug, Clone)]
struct Node<T> {
    revision: u64,
    /// The prefixes in `content` are those that follow this stem.
    stem: Stem,
    content: Content<T>,
}

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "a leaf of rows is about as large as a branch")]
enum Content<T> {
    /// Each item, paired with the prefix of its key.
    Leaf(Slots<(u64, T)>),
    Branch(Branch<T>),
}

#[derive(Debug, Clone)]
struct Branch<T> {
    height: u8,
    /// The keys of child `n + 1` begin at separator `n`. Most copies of a branch share its separators.
    separators: Arc<Vec<Separator>>,
    /// The prefix of each separator.
    prefixes: SmallVec<u64, WIDTH_MAX>,
    children: Slots<Arc<Node<T>>>,
}

type Separator = Arc<[u8]>;

/// The first eight bytes of a key. Most comparisons need no more, and so follow no pointer.
#[inline]
#[must_use]
pub fn key_prefix(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => key.iter().rev().fold(0, |prefix, byte| prefix >> 8 | u64::from(*byte) << 56),
    }
}

/// The indices whose key prefix is `wanted`.
fn prefix_range<S>(
    slots: &[S],
    prefix_of: impl Fn(&S) -> u64,
    wanted: u64,
) -> std::ops::Range<usize> {
    // A linear scan instead of a binary search lets the processor load the node's cache lines in parallel.
    let first = slots.iter().filter(|slot| prefix_of(slot) < wanted).count();
    first..first + slots[first..].iter().take_while(|slot| prefix_of(slot) == wanted).count()
}

fn find<T: Item>(items: &[(u64, T)], stem: &Stem, key: &[u8]) -> Result<usize, usize> {
    let candidates = prefix_range(items, |(prefix, _)| *prefix, stem.prefix_of(key));
    let found = items[candidates.clone()].binary_search_by(|(_, item)| item.key().cmp(key));
    found.map(|at| candidates.start + at).map_err(|at| candidates.start + at)
}

/// Prepares a node for a change, and copies it if it is shared.
fn make_mut<'a, T: Item>(node: &'a mut Arc<Node<T>>, revisions: &mut Revisions) -> &'a mut Node<T> {
    if Arc::strong_count(node) > 1 {
        node.prefetch();
    }
    let node = Arc::make_mut(node);
    node.revision = revisions.next();
    node
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        let root = Arc::new(Node {
            revision: 0,
            stem: Stem::default(),
            content: Content::Leaf(Slots::new()),
        });
        Self { root, len: 0, last_revision: Arc::default() }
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
                Content::Leaf(items) => return Some(&items[find(items, &node.stem, key).ok()?].1),
                Content::Branch(branch) => node = &branch.children[branch.find(&node.stem, key)],
            }
        }
    }

    /// Returns the item mutably. Its key must not be changed.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut revisions = self.reserve_revisions();
        let mut node = &mut self.root;
        loop {
            let Node { stem, content, .. } = make_mut(node, &mut revisions);
            match content {
                Content::Leaf(items) => {
                    return find(items, stem, key).ok().map(|at| &mut items[at].1);
                }
                Content::Branch(branch) => {
                    let at = branch.find(stem, key);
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
    pub fn reserve_revisions(&self) -> Revisions {
        Revisions(self.last_revision.fetch_add(REVISIONS_PER_CHANGE, Ordering::Relaxed))
    }

    /// Like [`Tree::insert`], with reserved revisions.
    pub fn insert_with(&mut self, item: T, mut revisions: Revisions) -> Option<T> {
        let root = make_mut(&mut self.root, &mut revisions);
        let before = root.insert(item, &mut revisions);
        if let Some((separator, right)) = root.split(true, &mut revisions) {
            let content = Content::Branch(Branch {
                height: root.height() + 1,
                prefixes: SmallVec::from([key_prefix(&separator)]),
                children: [Arc::clone(&self.root), right].into_iter().collect(),
                separators: Arc::new(vec![separator]),
            });
            self.root =
                Arc::new(Node { revision: revisions.next(), stem: Stem::default(), content });
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Like [`Tree::remove`], with reserved revisions.
    pub fn remove_with(&mut self, key: &[u8], mut revisions: Revisions) -> Option<T> {
        self.get(key)?;
        let removed = make_mut(&mut self.root, &mut revisions).remove(key, &mut revisions);
        if let Content::Branch(branch) = &self.root.content
            && let [only] = &branch.children[..]
        {
            self.root = Arc::clone(only);
        }
        self.len -= 1;
        removed
    }

    /// Whether a clone or a cursor has the same root, so that a change would copy its whole path.
    pub fn is_shared(&self) -> bool {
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
                    let at = find(items, &node.stem, key).unwrap_or_else(|at| at);
                    path.push((Arc::clone(node), at));
                    return Cursor { path };
                }
                Content::Branch(branch) => {
                    let at = branch.find(&node.stem, key);
                    path.push((Arc::clone(node), at + 1));
                    node = &branch.children[at];
                }
            }
        }
    }

    /// Like [`Tree::from`], but borrows the items from the tree.
    pub fn iter_from(&self, key: &[u8]) -> impl Iterator<Item = &T> + Clone + use<'_, T> {
        // The siblings that follow on each level of the path to the current leaf.
        let mut later = Vec::new();
        let mut items = self.root.descend(key, &mut later);
        std::iter::from_fn(move || {
            while items.as_slice().is_empty() {
                match later.last_mut()?.next() {
                    Some(node) => items = node.descend(&[], &mut later),
                    None => _ = later.pop(),
                }
            }
            items.next().map(|(_, item)| item)
        })
    }

    /// The last item before `key`, or the last item if `key` is `None`.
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

    /// Returns the items of one leaf from `key` on, and pushes the nodes to the right of the path to that leaf.
    fn descend<'a>(
        &'a self,
        key: &[u8],
        later: &mut Vec<Iter<'a, Arc<Self>>>,
    ) -> Iter<'a, (u64, T)> {
        match &self.content {
            Content::Leaf(items) => {
                items[find(items, &self.stem, key).unwrap_or_else(|at| at)..].iter()
            }
            Content::Branch(branch) => {
                let at = branch.find(&self.stem, key);
                later.push(branch.children[at + 1..].iter());
                branch.children[at].descend(key, later)
            }
        }
    }

    /// Prefetches the children or items. Plain loads overlap their cache misses, but the atomic increments of a clone do not.
    fn prefetch(&self) {
        black_box::<usize>(match &self.content {
            Content::Leaf(items) => items.iter().map(|(_, item)| item.key().len()).sum(),
            Content::Branch(branch) => branch.children.iter().map(Arc::strong_count).sum(),
        });
    }

    fn insert(&mut self, item: T, revisions: &mut Revisions) -> Option<T> {
        match &mut self.content {
            Content::Leaf(items) => match find(items, &self.stem, item.key()) {
                Ok(at) => Some(std::mem::replace(&mut items[at].1, item)),
                Err(at) => {
                    let prefix = self.stem.prefix_of(item.key());
                    let mut neighbours = items[at.saturating_sub(1)..].iter().take(2);
                    let is_tied = neighbours.any(|(other, _)| *other == prefix);
                    items.insert(at, (prefix, item));
                    if is_tied {
                        self.fit_stem();
                    }
                    None
                }
            },
            Content::Branch(branch) => {
                let at = branch.find(&self.stem, item.key());
                let child = make_mut(&mut branch.children[at], revisions);
                let before = child.insert(item, revisions);
                if child.width() > WIDTH_MAX {
                    branch.split_child(&self.stem, at, revisions);
                    self.fit_stem();
                }
                before
            }
        }
    }

    /// Chooses the longest stem that all keys have, unless the prefixes already tell the keys apart.
    fn fit_stem(&mut self) {
        let stem = match &self.content {
            Content::Leaf(items) => {
                if items.is_sorted_by(|(one, _), (next, _)| one < next) {
                    return;
                }
                Stem::between(items[0].1.key(), items[items.len() - 1].1.key())
            }
            Content::Branch(Branch { prefixes, separators, .. }) => {
                if prefixes.is_sorted_by(|one, next| one < next) {
                    return;
                }
                Stem::between(&separators[0], &separators[separators.len() - 1])
            }
        };
        self.set_stem(stem);
    }

    fn set_stem(&mut self, stem: Stem) {
        if stem == self.stem {
            return;
        }

        self.stem = stem;
        match &mut self.content {
            Content::Leaf(items) => {
                for (prefix, item) in items {
                    *prefix = stem.prefix_of(item.key());
                }
            }
            Content::Branch(Branch { prefixes, separators, .. }) => {
                *prefixes = separators.iter().map(|separator| stem.prefix_of(separator)).collect();
            }
        }
    }

    fn remove(&mut self, key: &[u8], revisions: &mut Revisions) -> Option<T> {
        match &mut self.content {
            Content::Leaf(items) => find(items, &self.stem, key).ok().map(|at| items.remove(at).1),
            Content::Branch(branch) => {
                let at = branch.find(&self.stem, key);
                let removed = make_mut(&mut branch.children[at], revisions).remove(key, revisions);
                if branch.children[at].width() < WIDTH_MIN {
                    let left = at.saturating_sub(1);
                    let right = Arc::unwrap_or_clone(branch.children.remove(left + 1));
                    let separator = Arc::make_mut(&mut branch.separators).remove(left);
                    branch.prefixes.remove(left);
                    make_mut(&mut branch.children[left], revisions).append(separator, right);
                    branch.split_child(&self.stem, left, revisions);
                }
                removed
            }
        }
    }

    /// Splits a node that is too wide. The root, or the last child of a branch (`is_last`), keeps most of its items, so that
    /// ascending keys do not leave all nodes half empty.
    fn split(
        &mut self,
        is_last: bool,
        revisions: &mut Revisions,
    ) -> Option<(Separator, Arc<Self>)> {
        let width = Some(self.width()).filter(|width| *width > WIDTH_MAX)?;
        // The new node gets more than the minimum, so that one removal does not merge it again.
        let kept = if is_last { width - WIDTH_MIN - 1 } else { width / 2 };
        let (separator, content) = match &mut self.content {
            Content::Leaf(items) => {
                (items[kept].1.key().into(), Content::Leaf(split_off(items, kept)))
            }
            Content::Branch(left) => {
                let separators = Arc::make_mut(&mut left.separators);
                let right = Branch {
                    height: left.height,
                    separators: Arc::new(separators.split_off(kept)),
                    prefixes: split_off(&mut left.prefixes, kept),
                    children: split_off(&mut left.children, kept),
                };
                left.prefixes.pop();
                (separators.pop()?, Content::Branch(right))
            }
        };

        let mut right = Self { revision: revisions.next(), stem: self.stem, content };
        self.fit_stem();
        right.fit_stem();
        Some((separator, Arc::new(right)))
    }

    fn append(&mut self, separator: Separator, mut right: Self) {
        right.set_stem(self.stem);
        match (&mut self.content, right.content) {
            (Content::Leaf(items), Content::Leaf(more)) => items.extend(more),
            (Content::Branch(branch), Content::Branch(more)) => {
                branch.prefixes.push(self.stem.prefix_of(&separator));
                branch.prefixes.extend(more.prefixes);
                let separators = [separator].into_iter().chain(more.separators.iter().cloned());
                Arc::make_mut(&mut branch.separators).extend(separators);
                branch.children.extend(more.children);
            }
            _ => unreachable!("neighbours have the same height"),
        }
        self.fit_stem();
    }

    fn last_before(&self, key: Option<&[u8]>) -> Option<&T> {
        match &self.content {
            Content::Leaf(items) => {
                let place = |key| find(items, &self.stem, key).unwrap_or_else(|at| at);
                items[..key.map_or(items.len(), place)].last().map(|(_, item)| item)
            }
            Content::Branch(branch) => {
                let at = key.map_or(branch.prefixes.len(), |key| branch.find(&self.stem, key));
                let before = || branch.children[..at].last()?.last_before(None);
                branch.children[at].last_before(key).or_else(before)
            }
        }
    }
}

impl<T: Item> Branch<T> {
    /// The index of the child that a key belongs in.
    fn find(&self, stem: &Stem, key: &[u8]) -> usize {
        let candidates = prefix_range(&self.prefixes, |prefix| *prefix, stem.prefix_of(key));
        // Avoid a cache miss on the separators when no prefix matches.
        if candidates.is_empty() {
            return candidates.start;
        }
        candidates.start
            + self.separators[candidates].partition_point(|separator| **separator <= *key)
    }

    fn split_child(&mut self, stem: &Stem, at: usize, revisions: &mut Revisions) {
        let is_last = at + 1 == self.children.len();
        if self.children[at].width() > WIDTH_MAX
            && let Some((separator, right)) =
                make_mut(&mut self.children[at], revisions).split(is_last, revisions)
        {
            self.prefixes.insert(at, stem.prefix_of(&separator));
            Arc::make_mut(&mut self.separators).insert(at, separator);
            self.children.insert(at + 1, right);
        }
    }
}

fn split_off<T, const N: usize>(slots: &mut SmallVec<T, N>, at: usize) -> SmallVec<T, N> {
    let rest = slots.drain(at..).collect();
    // Two neighbours that were merged may have outgrown their node.
    slots.shrink_to_fit();
    rest
}

/// A position in a snapshot of a tree.
#[derive(Debug, Clone)]
pub struct Cursor<T> {
    /// The nodes from the root down, each with the part that comes next.
    path: Vec<(Arc<Node<T>>, usize)>,
}

impl<T: Item> Cursor<T> {
    /// Returns the next item without advancing.
    pub fn peek(&mut self) -> Option<&T> {
        self.seek_leaf().map(|(items, next)| &items[*next].1)
    }

    /// The next item, without a clone.
    pub fn advance(&mut self) -> Option<&T> {
        self.seek_leaf().map(|(items, next)| &items[std::mem::replace(next, *next + 1)].1)
    }

    /// Goes to the leaf that has the next item.
    fn seek_leaf(&mut self) -> Option<(&[(u64, T)], &mut usize)> {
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
