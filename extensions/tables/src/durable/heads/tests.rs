use bytes::Bytes;

use super::*;
use crate::durable::stored::beginning_with;
use crate::store::StateKey;

#[derive(Default)]
struct Scanned {
    heads: Vec<Vec<u8>>,
    rows_len: usize,
    read_count: usize,
}

fn key(channel: usize, position: u64) -> Vec<u8> {
    let actor = StateKey { kind: "k".into(), key: format!("{channel:05}").into() };
    [&*Channel::new(&actor, &actor).0, &position.to_be_bytes(), &[0; 4]].concat()
}

fn backlog(channels_len: usize, len: u64) -> OrdSet<Vec<u8>> {
    (0..channels_len).flat_map(|channel| (0..len).map(move |at| key(channel, at))).collect()
}

fn scan(stored: &OrdSet<Vec<u8>>, earlier: &[Vec<u8>]) -> Scanned {
    let mut scan = HeadScan::new(beginning_with(Vec::new()), &earlier.iter().cloned().collect());
    let mut scanned = Scanned::default();
    while let Some(Read { ranges, count }) = scan.next_read() {
        assert!(ranges.iter().all(|range| range.from < range.to));
        assert!(ranges.is_sorted_by(|one, next| one.to <= next.from));
        let keys =
            ranges.iter().flat_map(|range| stored.range(range.from.clone()..range.to.clone()));
        let row = |key: &Vec<u8>| StoredRow { key: key.clone(), value: Bytes::new() };
        let rows: Vec<_> = keys.take(count).map(row).collect();

        scanned.rows_len += rows.len();
        scanned.read_count += 1;
        let heads = scan.take_heads(&RowPage { has_more: rows.len() == count, rows });
        scanned.heads.extend(heads.into_iter().map(|head| head.key));
    }
    scanned.heads.sort();
    scanned
}

#[test]
fn each_head_is_found_once_whatever_has_changed_since_the_previous_scan() {
    let keys: Vec<_> = backlog(3, 3).into_iter().collect();
    let subset = |bits: usize| {
        let chosen = keys.iter().enumerate().filter(move |(index, _)| bits >> index & 1 == 1);
        chosen.map(|(_, key)| key.clone())
    };

    for stored in (0..512).map(|bits| subset(bits).collect::<OrdSet<_>>()) {
        let mut expected: Vec<_> = stored.iter().cloned().collect();
        expected.dedup_by_key(|key| Channel::of(key));
        for earlier in (0..512).step_by(37) {
            assert_eq!(scan(&stored, &subset(earlier).collect::<Vec<_>>()).heads, expected);
        }
    }
}

#[test]
fn the_first_scan_reads_few_rows_of_each_channel_and_later_ones_only_its_head() {
    let stored = backlog(100, 100);
    let first = scan(&stored, &[]);
    assert!(first.heads.len() == 100 && first.rows_len < 400, "{}", first.rows_len);

    let second = scan(&stored, &first.heads);
    assert_eq!((second.rows_len, second.read_count), (100, 1));
}

#[test]
fn thousands_of_channels_need_no_read_each() {
    let stored = backlog(5000, 4);
    let first = scan(&stored, &[]);
    assert!(first.heads.len() == 5000 && first.read_count < 200, "{}", first.read_count);

    let second = scan(&stored, &first.heads);
    assert_eq!((second.rows_len, second.read_count), (5000, 10));
}
