//! Stable sorts that are cheap to compile.
//!
//! std compiles its sort anew for each comparison, at about 8 KB each. These functions share one sort of indices, at the price of
//! an allocation, and an indirect call for each comparison. Use std's sorts where many elements are sorted often.

#![expect(clippy::indexing_slicing, reason = "the indices are a permutation of the slice's own")]

use std::cmp::Ordering;

/// Like `slice::sort`.
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, T::cmp);
}

/// Like `slice::sort_by_key`.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |one, other| key(one).cmp(&key(other)));
}

/// Like `slice::sort_by`.
pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if items.len() < 2 {
        return;
    }

    let sources = sorted_indices(items.len(), &|one, other| compare(&items[one], &items[other]));
    rearrange(sources, &mut |one, other| items.swap(one, other));
}

fn sorted_indices(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..len).collect();
    indices.sort_by(|one, other| compare(*one, *other));
    indices
}

/// Moves the element at `sources[place]` to `place`, one cycle of the permutation after the other.
fn rearrange(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut place = start;
        while sources[place] != start {
            let source = sources[place];
            swap(place, source);
            // A place that is its own source is finished.
            sources[place] = place;
            place = source;
        }
        sources[place] = place;
    }
}

#[cfg(test)]
mod tests {
    use crate::proto::splitmix::splitmix64;

    #[test]
    fn the_order_is_that_of_the_stable_sort_of_std() {
        let mut seed = 1;
        for len in 0..200 {
            let mut items: Vec<_> = (0..len).map(|at| (splitmix64(&mut seed) % 9, at)).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| *key);

            super::sort_by_key(&mut items, |(key, _)| *key);
            assert_eq!(items, expected);
        }
    }
}
