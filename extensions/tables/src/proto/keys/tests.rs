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

/// These bytes must not change, because they are stored in files.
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

#[test]
fn the_span_of_a_start_holds_the_texts_that_start_so() {
    let texts = ["", "\0", "\0\0", "a", "a\0", "a\0b", "a\u{1}", "ab", "b", "ä", "\u{10ffff}"];
    for start in texts {
        let span = Span::of_text_start(start);
        for text in texts {
            assert_eq!(
                span.contains(&bytes_of(text)),
                text.starts_with(start),
                "{text:?}, {start:?}"
            );
            assert_eq!(span.contains(&bytes_of(&(text, u8::MAX))), text.starts_with(start));
        }
    }
}

#[test]
fn a_prefix_is_compared_with_the_first_parts_of_the_key() {
    let kind = <(u32, (String, bool), i8)>::kind();
    assert_eq!(mismatched_prefix(&kind, &7_u32), None);
    assert_eq!(mismatched_prefix(&kind, &(7_u32, "a", true, 1_i8)), None);
    assert_eq!(
        mismatched_prefix(&kind, &(7_u32, vec![1_u8])),
        None,
        "bytes and text have the same encoding"
    );
    assert_eq!(mismatched_prefix(&kind, b"raw"), None);
    assert_eq!(
        mismatched_prefix("shelf", &7),
        None,
        "a kind that the program defines is not checked"
    );
    assert_eq!(mismatched_prefix(&kind, &7).as_deref(), Some("i32"));
    assert_eq!(mismatched_prefix(&kind, &(7_u32, 1_u8)).as_deref(), Some("(u32, u8)"));
    assert!(mismatched_prefix(&kind, &((7_u32, "a"), true, 1_i8, 1_i8)).is_some());
}

#[test]
fn keys_are_shown_as_they_are_written_in_code() {
    let key = (3617_u64, -2_i16, "a\n".to_owned(), (true, vec![0, 255_u8], [1_u8, 2]));
    let kind = <(u64, i16, String, (bool, Vec<u8>, [u8; 2]))>::kind();
    assert_eq!(key_text(&kind, &bytes_of(&key)), r#"(3617, -2, "a\n", true, 0x00ff, 0x0102)"#);
    assert_eq!(key_text("u8", &[7]), "7");
    assert_eq!(key_text("shelf", &[0, 7]), "0x0007");
    assert_eq!(key_text("u8", &[0, 7]), "0x0007");
}
