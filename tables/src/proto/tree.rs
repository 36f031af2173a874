//! A sorted map whose clone is a snapshot: a B+ tree that copies a node when it changes one that is shared.

#![expect(clippy::indexing_slicing, reason = "places come from a search in the same node")]

use std::cmp::Ordering;
use std::sync::Arc;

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

#[derive(Debug, Clone)]
enum Node<T> {
    /// Items behind the [`head`] of their keys.
    Leaf(Vec<(u64, T)>),
    /// The keys of child `n + 1` begin at bound `n`. Most copies of a branch share its bounds.
    Branch { height: u8, bounds: Arc<Vec<Bound>>, children: Vec<Arc<Self>> },
}

type Bound = (u64, Arc<[u8]>);

/// The first eight bytes of a key. Most comparisons need no more, and so follow no pointer.
fn head(key: &[u8]) -> u64 {
    let mut first = [0; 8];
    let len = key.len().min(8);
    first[..len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(first)
}

fn find<T: Item>(items: &[(u64, T)], key: &[u8]) -> Result<usize, usize> {
    let wanted = head(key);
    // In a row, and not by halves: the processor then loads the node's cache lines side by side.
    let first = items.iter().filter(|(head, _)| *head < wanted).count();
    let same = items[first..].iter().take_while(|(head, _)| *head == wanted).count();
    let found = items[first..first + same].binary_search_by(|(_, item)| item.key().cmp(key));
    found.map(|at| first + at).map_err(|at| first + at)
}

fn child_of(bounds: &[Bound], key: &[u8]) -> usize {
    let wanted = head(key);
    let first = bounds.iter().filter(|(head, _)| *head < wanted).count();
    first + bounds[first..].partition_point(|(head, bound)| *head == wanted && **bound <= *key)
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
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
                Node::Leaf(items) => return find(items, key).ok().map(|at| &items[at].1),
                Node::Branch { bounds, children, .. } => node = &children[child_of(bounds, key)],
            }
        }
    }

    /// The same, to change all of it but its key.
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                Node::Leaf(items) => return find(items, key).ok().map(|at| &mut items[at].1),
                Node::Branch { bounds, children, .. } => {
                    node = Arc::make_mut(&mut children[child_of(bounds, key)]);
                }
            }
        }
    }

    /// Puts an item, and gives the one that had its key.
    pub fn insert(&mut self, item: T) -> Option<T> {
        let root = Arc::make_mut(&mut self.root);
        let before = root.insert(item);
        if let Some((bound, right)) = root.split() {
            let (height, left) = (root.height() + 1, Arc::clone(&self.root));
            let (bounds, children) = (Arc::new(vec![bound]), vec![left, right]);
            self.root = Arc::new(Node::Branch { height, bounds, children });
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Takes the item with this key out.
    pub fn remove(&mut self, key: &[u8]) -> Option<T> {
        self.get(key)?;
        let removed = Arc::make_mut(&mut self.root).remove(key);
        if let Node::Branch { children, .. } = &*self.root
            && let [only] = &children[..]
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
                    path.push((Arc::clone(node), find(items, key).unwrap_or_else(|at| at)));
                    return Cursor { path };
                }
                Node::Branch { bounds, children, .. } => {
                    let at = child_of(bounds, key);
                    path.push((Arc::clone(node), at + 1));
                    node = &children[at];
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
    match node {
        Node::Leaf(items) => parts.extend(items.iter().rev().map(|(at, it)| Part::Item(*at, it))),
        Node::Branch { children, .. } => parts.extend(children.iter().rev().map(Part::Node)),
    }
}

impl<T: Item> Node<T> {
    const fn height(&self) -> u8 {
        match self {
            Self::Leaf(_) => 0,
            Self::Branch { height, .. } => *height,
        }
    }

    const fn width(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch { children, .. } => children.len(),
        }
    }

    fn insert(&mut self, item: T) -> Option<T> {
        match self {
            Self::Leaf(items) => match find(items, item.key()) {
                Ok(at) => Some(std::mem::replace(&mut items[at].1, item)),
                Err(at) => {
                    items.reserve_exact(1);
                    items.insert(at, (head(item.key()), item));
                    None
                }
            },
            Self::Branch { bounds, children, .. } => {
                let at = child_of(bounds, item.key());
                let before = Arc::make_mut(&mut children[at]).insert(item);
                split_child(bounds, children, at);
                before
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<T> {
        match self {
            Self::Leaf(items) => find(items, key).ok().map(|at| items.remove(at).1),
            Self::Branch { bounds, children, .. } => {
                let at = child_of(bounds, key);
                let removed = Arc::make_mut(&mut children[at]).remove(key);
                if children[at].width() < WIDTH_MIN {
                    let left = at.saturating_sub(1);
                    let right = Arc::unwrap_or_clone(children.remove(left + 1));
                    let bound = Arc::make_mut(bounds).remove(left);
                    Arc::make_mut(&mut children[left]).append(bound, right);
                    split_child(bounds, children, left);
                }
                removed
            }
        }
    }

    /// Cuts the upper half off a node that is too wide.
    fn split(&mut self) -> Option<(Bound, Arc<Self>)> {
        let half = Some(self.width()).filter(|width| *width > WIDTH_MAX)? / 2;
        let (bound, right) = match self {
            Self::Leaf(items) => {
                let right = items.split_off(half);
                items.shrink_to_fit();
                ((right[0].0, right[0].1.key().into()), Self::Leaf(right))
            }
            Self::Branch { height, bounds, children } => {
                let left = Arc::make_mut(bounds);
                let (bounds, children) = (Arc::new(left.split_off(half)), children.split_off(half));
                (left.pop()?, Self::Branch { height: *height, bounds, children })
            }
        };
        Some((bound, Arc::new(right)))
    }

    fn append(&mut self, bound: Bound, right: Self) {
        match (self, right) {
            (Self::Leaf(items), Self::Leaf(more)) => items.extend(more),
            (
                Self::Branch { bounds, children, .. },
                Self::Branch { bounds: b, children: c, .. },
            ) => {
                Arc::make_mut(bounds).extend([bound].into_iter().chain(b.iter().cloned()));
                children.extend(c);
            }
            _ => unreachable!("neighbours have the same height"),
        }
    }

    fn last_before(&self, key: Option<&[u8]>) -> Option<&T> {
        match self {
            Self::Leaf(items) => {
                let end = key.map_or(items.len(), |key| find(items, key).unwrap_or_else(|at| at));
                items[..end].last().map(|(_, item)| item)
            }
            Self::Branch { bounds, children, .. } => {
                let at = key.map_or(bounds.len(), |key| child_of(bounds, key));
                children[at].last_before(key).or_else(|| children[..at].last()?.last_before(None))
            }
        }
    }
}

fn split_child<T: Item>(bounds: &mut Arc<Vec<Bound>>, children: &mut Vec<Arc<Node<T>>>, at: usize) {
    if children[at].width() > WIDTH_MAX
        && let Some((bound, right)) = Arc::make_mut(&mut children[at]).split()
    {
        Arc::make_mut(bounds).insert(at, bound);
        children.insert(at + 1, right);
    }
}

/// A place in a snapshot of a tree.
#[derive(Debug, Clone)]
pub struct Cursor<T> {
    /// The nodes from the root down, each with the part that comes next.
    path: Vec<(Arc<Node<T>>, usize)>,
}

impl<T: Item> Iterator for Cursor<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        loop {
            let (node, next) = self.path.last_mut()?;
            let at = std::mem::replace(next, *next + 1);
            match &**node {
                Node::Leaf(items) if at < items.len() => return Some(items[at].1.clone()),
                Node::Branch { children, .. } if at < children.len() => {
                    let child = Arc::clone(&children[at]);
                    self.path.push((child, 0));
                }
                Node::Leaf(_) | Node::Branch { .. } => drop(self.path.pop()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
