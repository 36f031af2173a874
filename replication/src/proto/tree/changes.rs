//! Computes the diff of two trees.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{Content, Item, Node, Tree};

impl<T: Item> Tree<T> {
    /// Calls `visit(old, new)` for each key whose item differs from that in `earlier`, in key order. `None` means that the key is
    /// absent. Subtrees that both trees share, or that have the same revision in both, are skipped.
    pub fn changes_since<'a>(
        &'a self,
        earlier: &'a Self,
        mut visit: impl FnMut(Option<&'a T>, Option<&'a T>),
    ) {
        let are_related = Arc::ptr_eq(&self.last_revision, &earlier.last_revision);
        let are_equal = |one: &Arc<Node<T>>, other: &Arc<Node<T>>| {
            Arc::ptr_eq(one, other) || (are_related && one.revision == other.revision)
        };
        if are_equal(&self.root, &earlier.root) {
            return;
        }
        let mut old = vec![Part::Node(&earlier.root)];
        let mut new = vec![Part::Node(&self.root)];
        loop {
            match (old.last().copied(), new.last().copied()) {
                (None, None) => return,
                (Some(Part::Node(one)), Some(Part::Node(other))) if are_equal(one, other) => {
                    let _ = (old.pop(), new.pop());
                }
                (Some(Part::Node(one)), Some(Part::Node(other)))
                    if one.height() < other.height() =>
                {
                    expand(&mut new, other);
                }
                (Some(Part::Node(node)), _) => expand(&mut old, node),
                (_, Some(Part::Node(node))) => expand(&mut new, node),
                (Some(Part::Item(item)), None) => visit(old.pop().map(|_| item), None),
                (None, Some(Part::Item(item))) => visit(None, new.pop().map(|_| item)),
                // Most rows of a changed leaf are shared, and comparing their keys would miss the cache.
                (Some(Part::Item(one)), Some(Part::Item(other))) if one.is_shared(other) => {
                    let _ = (old.pop(), new.pop());
                }
                (Some(Part::Item(one)), Some(Part::Item(other))) => {
                    match one.key().cmp(other.key()) {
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
    Item(&'a T),
}

impl<T> Copy for Part<'_, T> {}

impl<T> Clone for Part<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

/// Replaces the node on top by its parts.
fn expand<'a, T>(parts: &mut Vec<Part<'a, T>>, node: &'a Node<T>) {
    parts.pop();
    match &node.content {
        Content::Leaf(items) => {
            parts.extend(items.iter().rev().map(|(_, item)| Part::Item(item)));
        }
        Content::Branch(branch) => parts.extend(branch.children.iter().rev().map(Part::Node)),
    }
}
