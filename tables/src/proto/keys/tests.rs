use std::fmt::Debug;

use super::*;

fn keep_their_order<K: TableKey + Ord + Debug>(keys: &[K]) {
    for one in keys {
        assert_eq!(key_of(&bytes_of(one)).as_ref(), Some(one));
        for other in keys {
            assert_eq!(
                bytes_of(one).cmp(&bytes_of(other)),
                one.cmp(other),
                "{one:?} and {other:?}"
            );
            assert_eq!(bytes_of(one).starts_with(&bytes_of(other)), one == other);
        }
    }
}

#[test]
fn bytes_have_the_order_of_their_keys() {
    keep_their_order(&[0, 1, 255, 256, u64::MAX]);
    keep_their_order(&[i32::MIN, -256, -1, 0, 1, i32::MAX]);
    let texts = ["", "\0", "\0\0", "\0a", "a", "a\0", "a\u{1}", "ab", "ä"].map(str::to_owned);
    keep_their_order(&texts);
    keep_their_order(&[vec![], vec![0], vec![0, 255], vec![1], vec![255], vec![255, 0_u8]]);
    let pairs =
        texts.iter().flat_map(|text| [-1, 0, i8::MAX].map(|it| (text.clone(), it, it == 0)));
    keep_their_order(&pairs.collect::<Vec<_>>());
}

/// The bytes must not be changed: files have them.
#[test]
fn keys_have_their_bytes_and_kinds() {
    assert_eq!(bytes_of(&(258_u16, -2_i8, "a\0", true)), [1, 2, 0x7e, b'a', 0, 0xff, 0, 0, 1]);
    assert_eq!(<(u16, String, Vec<u8>, [u8; 2])>::kind(), "(u16, text, bytes, [u8; 2])");
}

#[test]
fn spans_of_first_parts_hold_the_pairs_that_begin_so() {
    let ends = [0, 1, 254, 255_u8]
        .into_iter()
        .flat_map(|it| [Included(it), Excluded(it)])
        .chain([Unbounded]);
    for range in ends.clone().flat_map(|from| ends.clone().map(move |to| (from, to))) {
        for first in 0..=255 {
            assert_eq!(Span::of(&range).contains(&[first]), range.contains(&first));
            let span = Span::of_first_parts(&range);
            assert!(
                [0, 255].iter().all(|it| span.contains(&[first, *it]) == range.contains(&first)),
                "{range:?}"
            );
        }
    }
}
