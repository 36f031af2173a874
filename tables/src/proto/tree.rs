//! A sorted map whose clone is a snapshot: a B+ tree that copies a node when it changes one that is shared.

#![expect(clippy::indexing_slicing, reason = "places come from a search in the same node")]

use std::cmp::Ordering;
use std::hint::black_box;
use std::sync::Arc;

use smallvec::SmallVec;

/// Most items of a leaf, and children of a branch. Count. A change of a shared tree copies so many pointers on each
/// level; with twice as many it takes a third longer, and a lookup hardly less.
const WIDTH_MAX: usize = 24;

/// A node with fewer is merged with its neighbour. Count.
const WIDTH_MIN: usize = WIDTH_MAX / 4;

/// What a tree holds. Cheap to clone.
pub trait Item: Clone {
    /// Its key. Keys are ordered by their bytes.
    fn key(&self) -> &[u8];

    /// Whether two items with one key are equal.
    fn is_same(&self, other: &Self) -> bool;
}

/// The map.
#[derive(Debug, Clone)]
pub struct Tree<T> {
    root: Arc<Node<T>>,
    len: usize,
}

/// Within the node, so that a lookup follows one pointer on each level. A node is split after it has grown.
type Slots<T> = SmallVec<[T; WIDTH_MAX + 1]>;

/// The heads come first, beside the count of its `Arc`.
#[derive(Debug, Clone)]
#[repr(C)]
struct Node<T> {
    /// The [`head`] of each item's key, or of each bound.
    heads: Slots<u64>,
    parts: Parts<T>,
}

#[derive(Debug, Clone)]
enum Parts<T> {
    Leaf(Slots<T>),
    Branch(Branch<T>),
}

#[derive(Debug, Clone)]
struct Branch<T> {
    height: u8,
    /// The keys of child `n + 1` begin at bound `n`. Most copies of a branch share its bounds.
    bounds: Arc<Vec<Bound>>,
    children: Slots<Arc<Node<T>>>,
}

type Bound = Arc<[u8]>;

/// The first eight bytes of a key. Most comparisons need no more, and so follow no pointer.
fn head(key: &[u8]) -> u64 {
    u64::from_be_bytes(key.first_chunk().copied().unwrap_or_else(|| {
        let mut first = [0; 8];
        first[..key.len()].copy_from_slice(key);
        first
    }))
}

/// The places whose head is that of a key.
fn alike(heads: &[u64], key: &[u8]) -> std::ops::Range<usize> {
    let wanted = head(key);
    // In a row, and not by halves: the processor then loads the node's cache lines side by side.
    let first = heads.iter().filter(|head| **head < wanted).count();
    first..first + heads[first..].iter().take_while(|head| **head == wanted).count()
}

fn find<T: Item>(heads: &[u64], items: &[T], key: &[u8]) -> Result<usize, usize> {
    let alike = alike(heads, key);
    let found = items[alike.clone()].binary_search_by(|item| item.key().cmp(key));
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
        let root = Node { heads: Slots::new(), parts: Parts::Leaf(Slots::new()) };
        Self { root: Arc::new(root), len: 0 }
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
            match &node.parts {
                Parts::Leaf(items) => return Some(&items[find(&node.heads, items, key).ok()?]),
                Parts::Branch(branch) => node = &branch.children[branch.find(&node.heads, key)],
            }
        }
    }

    /// The same, to change all of it but its key.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut node = own(&mut self.root);
        loop {
            match &mut node.parts {
                Parts::Leaf(items) => {
                    return find(&node.heads, items, key).ok().map(|at| &mut items[at]);
                }
                Parts::Branch(branch) => {
                    let at = branch.find(&node.heads, key);
                    node = own(&mut branch.children[at]);
                }
            }
        }
    }

    /// Puts an item, and gives the one that had its key.
    pub fn insert(&mut self, item: T) -> Option<T> {
        let root = own(&mut self.root);
        let before = root.insert(item);
        if let Some((bound, right)) = root.split() {
            let (height, heads) = (root.height() + 1, Slots::from_slice(&[head(&bound)]));
            let children = [Arc::clone(&self.root), right].into_iter().collect();
            let parts = Parts::Branch(Branch { height, bounds: Arc::new(vec![bound]), children });
            self.root = Arc::new(Node { heads, parts });
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Takes the item with this key out.
    pub fn remove(&mut self, key: &[u8]) -> Option<T> {
        self.get(key)?;
        let removed = own(&mut self.root).remove(key);
        if let Parts::Branch(branch) = &self.root.parts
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
            match &node.parts {
                Parts::Leaf(items) => {
                    let at = find(&node.heads, items, key).unwrap_or_else(|at| at);
                    path.push((Arc::clone(node), at));
                    return Cursor { path };
                }
                Parts::Branch(branch) => {
                    let at = branch.find(&node.heads, key);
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
        let (mut old, mut new) = (vec![Part::Node(&earlier.root)], vec![Part::Node(&self.root)]);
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
    match &node.parts {
        Parts::Leaf(items) => {
            parts.extend(node.heads.iter().zip(items).rev().map(|(at, it)| Part::Item(*at, it)));
        }
        Parts::Branch(branch) => parts.extend(branch.children.iter().rev().map(Part::Node)),
    }
}

impl<T: Item> Node<T> {
    const fn height(&self) -> u8 {
        match &self.parts {
            Parts::Leaf(_) => 0,
            Parts::Branch(branch) => branch.height,
        }
    }

    fn width(&self) -> usize {
        self.heads.len() + usize::from(self.height() > 0)
    }

    /// Reads a word of each part. These loads miss the cache side by side; those of a clone wait for each other, since
    /// each is an atomic operation.
    fn prefetch(&self) {
        black_box::<usize>(match &self.parts {
            Parts::Leaf(items) => items.iter().map(|item| item.key().len()).sum(),
            Parts::Branch(branch) => branch.children.iter().map(Arc::strong_count).sum(),
        });
    }

    fn insert(&mut self, item: T) -> Option<T> {
        match &mut self.parts {
            Parts::Leaf(items) => match find(&self.heads, items, item.key()) {
                Ok(at) => Some(std::mem::replace(&mut items[at], item)),
                Err(at) => {
                    self.heads.insert(at, head(item.key()));
                    items.insert(at, item);
                    None
                }
            },
            Parts::Branch(branch) => {
                let at = branch.find(&self.heads, item.key());
                let before = own(&mut branch.children[at]).insert(item);
                branch.split_child(&mut self.heads, at);
                before
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<T> {
        match &mut self.parts {
            Parts::Leaf(items) => {
                let at = find(&self.heads, items, key).ok()?;
                self.heads.remove(at);
                Some(items.remove(at))
            }
            Parts::Branch(branch) => {
                let at = branch.find(&self.heads, key);
                let removed = own(&mut branch.children[at]).remove(key);
                if branch.children[at].width() < WIDTH_MIN {
                    let left = at.saturating_sub(1);
                    let right = Arc::unwrap_or_clone(branch.children.remove(left + 1));
                    let bound = Arc::make_mut(&mut branch.bounds).remove(left);
                    self.heads.remove(left);
                    own(&mut branch.children[left]).append(bound, right);
                    branch.split_child(&mut self.heads, left);
                }
                removed
            }
        }
    }

    /// Cuts the upper half off a node that is too wide.
    fn split(&mut self) -> Option<(Bound, Arc<Self>)> {
        let half = Some(self.width()).filter(|width| *width > WIDTH_MAX)? / 2;
        let heads = split_off(&mut self.heads, half);
        let (bound, parts) = match &mut self.parts {
            Parts::Leaf(items) => (items[half].key().into(), Parts::Leaf(split_off(items, half))),
            Parts::Branch(Branch { height, bounds, children }) => {
                let left = Arc::make_mut(bounds);
                let (bounds, children) =
                    (Arc::new(left.split_off(half)), split_off(children, half));
                self.heads.pop();
                (left.pop()?, Parts::Branch(Branch { height: *height, bounds, children }))
            }
        };
        Some((bound, Arc::new(Self { heads, parts })))
    }

    fn append(&mut self, bound: Bound, right: Self) {
        match (&mut self.parts, right.parts) {
            (Parts::Leaf(items), Parts::Leaf(more)) => items.extend(more),
            (Parts::Branch(branch), Parts::Branch(more)) => {
                self.heads.push(head(&bound));
                let bounds = [bound].into_iter().chain(more.bounds.iter().cloned());
                Arc::make_mut(&mut branch.bounds).extend(bounds);
                branch.children.extend(more.children);
            }
            _ => unreachable!("neighbours have the same height"),
        }
        self.heads.extend(right.heads);
    }

    fn last_before(&self, key: Option<&[u8]>) -> Option<&T> {
        match &self.parts {
            Parts::Leaf(items) => {
                let place = |key| find(&self.heads, items, key).unwrap_or_else(|at| at);
                items[..key.map_or(items.len(), place)].last()
            }
            Parts::Branch(branch) => {
                let at = key.map_or(self.heads.len(), |key| branch.find(&self.heads, key));
                let before = || branch.children[..at].last()?.last_before(None);
                branch.children[at].last_before(key).or_else(before)
            }
        }
    }
}

impl<T: Item> Branch<T> {
    /// The place of the child that a key belongs in.
    fn find(&self, heads: &[u64], key: &[u8]) -> usize {
        let alike = alike(heads, key);
        // The bounds lie elsewhere in memory.
        if alike.is_empty() {
            return alike.start;
        }
        alike.start + self.bounds[alike].partition_point(|bound| **bound <= *key)
    }

    fn split_child(&mut self, heads: &mut Slots<u64>, at: usize) {
        if self.children[at].width() > WIDTH_MAX
            && let Some((bound, right)) = own(&mut self.children[at]).split()
        {
            heads.insert(at, head(&bound));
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
        self.settle().map(|(items, next)| &items[*next])
    }

    /// The next item, without a clone.
    pub fn advance(&mut self) -> Option<&T> {
        self.settle().map(|(items, next)| &items[std::mem::replace(next, *next + 1)])
    }

    /// Goes to the leaf that has the next item.
    fn settle(&mut self) -> Option<(&[T], &mut usize)> {
        while let Some((node, next)) = self.path.last_mut() {
            match &node.parts {
                _ if *next >= node.width() => drop(self.path.pop()),
                Parts::Leaf(_) => break,
                Parts::Branch(branch) => {
                    let child = Arc::clone(&branch.children[std::mem::replace(next, *next + 1)]);
                    child.prefetch();
                    self.path.push((child, 0));
                }
            }
        }
        let (node, next) = self.path.last_mut()?;
        if let Parts::Leaf(items) = &node.parts { Some((items, next)) } else { None }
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
