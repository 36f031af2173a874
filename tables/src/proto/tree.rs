//! A sorted map whose clone is a snapshot: a B+ tree that copies a node when it changes one that is shared.

#![expect(clippy::indexing_slicing, reason = "places come from a search in the same node")]

use std::cmp::Ordering;
use std::hint::black_box;
use std::sync::Arc;

use smallvec::SmallVec;

/// Most items of a leaf, and children of a branch. A change to a shared tree copies this many pointers on each level.
/// With twice as many, a change takes a third longer, and a lookup is hardly faster.
const WIDTH_MAX: usize = 24;

/// A node with fewer items or children than this is merged with its neighbour.
const WIDTH_MIN: usize = WIDTH_MAX / 4;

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
}

/// Within the node, so that a lookup follows one pointer on each level. A node is split after it has grown.
type Slots<T> = SmallVec<[T; WIDTH_MAX + 1]>;

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "a leaf of rows is larger still")]
enum Node<T> {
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
    heads: Slots<u64>,
    children: Slots<Arc<Node<T>>>,
}

type Bound = Arc<[u8]>;

/// The first eight bytes of a key. Most comparisons need no more, and so follow no pointer.
#[inline]
pub(crate) fn head(key: &[u8]) -> u64 {
    u64::from_be_bytes(key.first_chunk().copied().unwrap_or_else(|| {
        let mut first = [0; 8];
        first[..key.len()].copy_from_slice(key);
        first
    }))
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

/// The node, to change it: a copy if it is shared.
fn own<T: Item>(node: &mut Arc<Node<T>>) -> &mut Node<T> {
    if Arc::strong_count(node) > 1 {
        node.prefetch();
    }
    Arc::make_mut(node)
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Slots::new())), len: 0 }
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
            match node {
                Node::Leaf(items) => return Some(&items[find(items, key).ok()?].1),
                Node::Branch(branch) => node = &branch.children[branch.find(key)],
            }
        }
    }

    /// The same, to change all of it but its key.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut node = own(&mut self.root);
        loop {
            match node {
                Node::Leaf(items) => {
                    return find(items, key).ok().map(|at| &mut items[at].1);
                }
                Node::Branch(branch) => {
                    let at = branch.find(key);
                    node = own(&mut branch.children[at]);
                }
            }
        }
    }

    /// Inserts an item, and returns the one that previously had its key.
    pub fn insert(&mut self, item: T) -> Option<T> {
        let root = own(&mut self.root);
        let before = root.insert(item);
        if let Some((bound, right)) = root.split() {
            let height = root.height() + 1;
            let heads = Slots::from_slice(&[head(&bound)]);
            let children = [Arc::clone(&self.root), right].into_iter().collect();
            let bounds = Arc::new(vec![bound]);
            self.root = Arc::new(Node::Branch(Branch { height, bounds, heads, children }));
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Takes the item with this key out.
    pub fn remove(&mut self, key: &[u8]) -> Option<T> {
        self.get(key)?;
        let removed = own(&mut self.root).remove(key);
        if let Node::Branch(branch) = &*self.root
            && let [only] = &branch.children[..]
        {
            self.root = Arc::clone(only);
        }
        self.len -= 1;
        removed
    }

    /// The items from a key on, in order. Later changes of the tree do not show.
    #[must_use]
    pub fn from(&self, key: &[u8]) -> Cursor<T> {
        let mut path = Vec::with_capacity(usize::from(self.root.height()) + 1);
        let mut node = &self.root;
        loop {
            match &**node {
                Node::Leaf(items) => {
                    let at = find(items, key).unwrap_or_else(|at| at);
                    path.push((Arc::clone(node), at));
                    return Cursor { path };
                }
                Node::Branch(branch) => {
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

    /// Visits each key in which an earlier tree differs from this one, in order: its item then, and now. Nodes that both
    /// share are not looked at.
    pub fn changes_since<'a>(
        &'a self,
        earlier: &'a Self,
        mut visit: impl FnMut(Option<&'a T>, Option<&'a T>),
    ) {
        if Arc::ptr_eq(&self.root, &earlier.root) {
            return;
        }
        let mut old = vec![Part::Node(&earlier.root)];
        let mut new = vec![Part::Node(&self.root)];
        loop {
            match (old.last().copied(), new.last().copied()) {
                (None, None) => return,
                (Some(Part::Node(one)), Some(Part::Node(other))) if Arc::ptr_eq(one, other) => {
                    let _ = (old.pop(), new.pop());
                }
                (Some(Part::Node(one)), Some(Part::Node(other)))
                    if one.height() < other.height() =>
                {
                    open(&mut new, other);
                }
                (Some(Part::Node(node)), _) => open(&mut old, node),
                (_, Some(Part::Node(node))) => open(&mut new, node),
                (Some(Part::Item(_, item)), None) => visit(old.pop().map(|_| item), None),
                (None, Some(Part::Item(_, item))) => visit(None, new.pop().map(|_| item)),
                // Most rows of a changed leaf are shared, and comparing their keys would miss the cache.
                (Some(Part::Item(_, one)), Some(Part::Item(_, other))) if one.is_shared(other) => {
                    let _ = (old.pop(), new.pop());
                }
                (Some(Part::Item(first, one)), Some(Part::Item(second, other))) => {
                    match first.cmp(&second).then_with(|| one.key().cmp(other.key())) {
                        Ordering::Less => visit(old.pop().map(|_| one), None),
                        Ordering::Greater => visit(None, new.pop().map(|_| other)),
                        Ordering::Equal => {
                            let _ = (old.pop(), new.pop());
                            if !one.is_same(other) {
                                visit(Some(one), Some(other));
                            }
                        }
                    }
                }
            }
        }
    }
}

/// What is left to compare of a tree.
enum Part<'a, T> {
    Node(&'a Arc<Node<T>>),
    Item(u64, &'a T),
}

impl<T> Copy for Part<'_, T> {}

impl<T> Clone for Part<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

/// Replaces the node on top by its parts.
fn open<'a, T>(parts: &mut Vec<Part<'a, T>>, node: &'a Node<T>) {
    parts.pop();
    match node {
        Node::Leaf(items) => {
            parts.extend(items.iter().rev().map(|(at, it)| Part::Item(*at, it)));
        }
        Node::Branch(branch) => parts.extend(branch.children.iter().rev().map(Part::Node)),
    }
}

impl<T: Item> Node<T> {
    const fn height(&self) -> u8 {
        match self {
            Self::Leaf(_) => 0,
            Self::Branch(branch) => branch.height,
        }
    }

    fn width(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch(branch) => branch.children.len(),
        }
    }

    /// Reads a word of each part. These loads miss the cache side by side; those of a clone wait for each other, since
    /// each is an atomic operation.
    fn prefetch(&self) {
        black_box::<usize>(match self {
            Self::Leaf(items) => items.iter().map(|(_, item)| item.key().len()).sum(),
            Self::Branch(branch) => branch.children.iter().map(Arc::strong_count).sum(),
        });
    }

    fn insert(&mut self, item: T) -> Option<T> {
        match self {
            Self::Leaf(items) => match find(items, item.key()) {
                Ok(at) => Some(std::mem::replace(&mut items[at].1, item)),
                Err(at) => {
                    items.insert(at, (head(item.key()), item));
                    None
                }
            },
            Self::Branch(branch) => {
                let at = branch.find(item.key());
                let before = own(&mut branch.children[at]).insert(item);
                branch.split_child(at);
                before
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<T> {
        match self {
            Self::Leaf(items) => find(items, key).ok().map(|at| items.remove(at).1),
            Self::Branch(branch) => {
                let at = branch.find(key);
                let removed = own(&mut branch.children[at]).remove(key);
                if branch.children[at].width() < WIDTH_MIN {
                    let left = at.saturating_sub(1);
                    let right = Arc::unwrap_or_clone(branch.children.remove(left + 1));
                    let bound = Arc::make_mut(&mut branch.bounds).remove(left);
                    branch.heads.remove(left);
                    own(&mut branch.children[left]).append(bound, right);
                    branch.split_child(left);
                }
                removed
            }
        }
    }

    /// Cuts the upper half off a node that is too wide.
    fn split(&mut self) -> Option<(Bound, Arc<Self>)> {
        let half = Some(self.width()).filter(|width| *width > WIDTH_MAX)? / 2;
        let (bound, right) = match self {
            Self::Leaf(items) => (items[half].1.key().into(), Self::Leaf(split_off(items, half))),
            Self::Branch(left) => {
                let bounds = Arc::make_mut(&mut left.bounds);
                let right = Branch {
                    height: left.height,
                    bounds: Arc::new(bounds.split_off(half)),
                    heads: split_off(&mut left.heads, half),
                    children: split_off(&mut left.children, half),
                };
                left.heads.pop();
                (bounds.pop()?, Self::Branch(right))
            }
        };
        Some((bound, Arc::new(right)))
    }

    fn append(&mut self, bound: Bound, right: Self) {
        match (self, right) {
            (Self::Leaf(items), Self::Leaf(more)) => items.extend(more),
            (Self::Branch(branch), Self::Branch(more)) => {
                branch.heads.extend([head(&bound)].into_iter().chain(more.heads));
                let bounds = [bound].into_iter().chain(more.bounds.iter().cloned());
                Arc::make_mut(&mut branch.bounds).extend(bounds);
                branch.children.extend(more.children);
            }
            _ => unreachable!("neighbours have the same height"),
        }
    }

    fn last_before(&self, key: Option<&[u8]>) -> Option<&T> {
        match self {
            Self::Leaf(items) => {
                let place = |key| find(items, key).unwrap_or_else(|at| at);
                items[..key.map_or(items.len(), place)].last().map(|(_, item)| item)
            }
            Self::Branch(branch) => {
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

    fn split_child(&mut self, at: usize) {
        if self.children[at].width() > WIDTH_MAX
            && let Some((bound, right)) = own(&mut self.children[at]).split()
        {
            self.heads.insert(at, head(&bound));
            Arc::make_mut(&mut self.bounds).insert(at, bound);
            self.children.insert(at + 1, right);
        }
    }
}

fn split_off<T>(slots: &mut Slots<T>, at: usize) -> Slots<T> {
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
            match &**node {
                _ if *next >= node.width() => drop(self.path.pop()),
                Node::Leaf(_) => break,
                Node::Branch(branch) => {
                    let child = Arc::clone(&branch.children[std::mem::replace(next, *next + 1)]);
                    child.prefetch();
                    self.path.push((child, 0));
                }
            }
        }
        let (node, next) = self.path.last_mut()?;
        if let Node::Leaf(items) = &**node { Some((items, next)) } else { None }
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
