use super::*;
use crate::proto::Random;

fn change(rows: &mut Rows, index: u64, random: &mut Random) {
    let key = [(random.next() % 12) as u8];
    let row = Row::new(index, &key, (0, b"same"), None).filter(|_| random.next().is_multiple_of(2));
    rows.set(index, "t", &key, row);
}

/// Goal: validating a range read gives the same result as comparing all keys and versions in the range.
#[test]
#[ignore = "slow"]
fn a_read_holds_exactly_if_its_rows_are_the_same() {
    let mut random = Random(1);
    let mut held = 0;
    for _ in 0..20_000 {
        let mut then = Rows::default();
        let at = random.next() % 12;
        for index in 1..=at {
            change(&mut then, index, &mut random);
        }
        let mut now = then.clone();
        for later in 1..=random.next() % 5 {
            change(&mut now, at + later, &mut random);
        }
        let from = [(random.next() % 12) as u8];
        let to = [(random.next() % 14) as u8];
        let span = Span { from: from.into(), to: (to[0] < 13).then(|| to.into()) };
        let [old, new] =
            [&then, &now].map(|rows| rows.within("t", span.clone()).collect::<Vec<_>>());
        let read = Read::Range {
            table: "t",
            from: &from,
            to: span.to.as_deref(),
            count: old.len() as u32,
        };
        assert_eq!(now.holds(at, &read), old == new);
        assert!(old == new || !now.holds(at, &Read::Table { table: "t" }));
        let read = Read::Key { table: "t", key: &from, is_there: then.get("t", &from).is_some() };
        assert_eq!(now.holds(at, &read), then.get("t", &from) == now.get("t", &from));
        held += usize::from(old == new);
    }
    assert!((2000..18_000).contains(&held));
}

#[test]
fn rows_from_both_ends_meet_in_the_middle() {
    let mut random = Random(2);
    let mut rows = Rows::default();
    for key in 0..100 {
        drop(rows.set(1, "t", &[key], Row::new(1, &[key], (0, &[]), None)));
    }
    for (from, to) in [(0, 100), (10, 60), (7, 8), (9, 9), (50, 20)] {
        let mut within = rows.within("t", Span { from: vec![from], to: Some(vec![to]) });
        let mut model = from..to;
        for _ in 0..110 {
            let (row, key) = match random.next() % 2 {
                0 => (within.next(), model.next()),
                _ => (within.next_back(), model.next_back()),
            };
            assert_eq!(row.map(|row| row.key()[0]), key);
        }
    }
}
