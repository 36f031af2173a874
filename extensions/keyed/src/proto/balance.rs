//! Which shards move, so that all nodes have the same number.
//!
//! All nodes compute the same list from the same counts, so no two of them give a shard for the same place.
//!
//! A host counts the shards of all staying candidates, an offered or closing one for its `next`. Those with more than their
//! share give to those with less, by a list that is the same on all nodes. No host gives a shard away within 10 s of a
//! change of the candidates, nor while their views or declarations differ.

use std::cmp::Reverse;
use std::iter::repeat_n;

use starlings_runtime::NodeId;
use starlings_runtime::internal::ordered::OrdMap;

/// From which node to which one a shard moves, for each that does. Afterwards the counts differ by one at most.
pub(super) fn moves<'a>(counts: &OrdMap<&'a NodeId, usize>) -> Vec<(&'a NodeId, &'a NodeId)> {
    let mut nodes: Vec<_> = counts.iter().map(|(node, count)| (*node, *count)).collect();
    // Those that have most keep what does not divide.
    nodes.sort_by_key(|(_, count)| Reverse(*count));
    let total = counts.values().sum::<usize>();
    let len = nodes.len().max(1);
    let share = |place: usize| total / len + usize::from(place < total % len);
    let nodes = || nodes.iter().enumerate().map(|(place, (node, has))| (*node, *has, share(place)));
    let givers = nodes().flat_map(|(node, has, share)| repeat_n(node, has.saturating_sub(share)));
    let takers = nodes().flat_map(|(node, has, share)| repeat_n(node, share.saturating_sub(has)));
    givers.zip(takers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fewest_moves_make_any_counts_even() {
        let nodes: Vec<NodeId> = ["a@h", "b@h", "c@h"].map(|it| it.parse().unwrap()).into();
        for all in 0..1000_usize {
            let has = [all % 10, all / 10 % 10, all / 100];
            let mut counts: OrdMap<_, _> = nodes.iter().zip(has).collect();
            let moves = moves(&counts);
            for (from, to) in &moves {
                assert!(moves.iter().all(|(_, taker)| taker != from), "{has:?}");
                *counts.get_mut(from).unwrap() -= 1;
                *counts.get_mut(to).unwrap() += 1;
            }
            let least = counts.values().min().unwrap();
            let most = counts.values().max().unwrap();
            assert!(most - least <= 1, "{has:?}");
            let is_even = has.iter().max().unwrap() - has.iter().min().unwrap() <= 1;
            assert_eq!(moves.is_empty(), is_even, "{has:?}");
        }
    }
}
