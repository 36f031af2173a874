//! These bytes must not change, because deployed nodes send them and existing files contain them.

use super::*;
use crate::proto::row::{Owner, Row};

#[track_caller]
fn has(bytes: &[u8], wanted: &str) {
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, wanted.replace(' ', ""));
}

const LAST: Position = Position { term: 3, index: 4 };

#[test]
fn messages_have_their_bytes() {
    let group = Group { family: 1, began: 2, salt: 3 };
    let echo = Echo { round: 8, rewinds: 9 };
    has(&batch::encode(&Route { group, from: 4, to: 5, saves: 6 }), "010203 04 05 06");
    let standing = Standing {
        id: 7,
        group: Some(group),
        stalled_at: Some(LAST),
        resigned: 2,
        ..Standing::default()
    };
    let list = vec!["a@h".parse().unwrap()];
    let opened = Mark { start: 1, saves: 2 };
    let hello = Hello {
        serial: 1,
        asks: true,
        list,
        standing,
        op_max: 5,
        opened,
        marks: vec![(9, opened)],
    };
    has(&batch::encode(&hello), "01 01 0103614068 07 01010203 00 010304 02 00 00 05 0102 01090102");
    let config = Config { voters: vec![1], new_voters: vec![2], learners: vec![3] };
    let entries =
        vec![Entry::Term(5), Entry::Config(config), Entry::Ops(vec![Bytes::from_static(b"x")])];
    let append = Append { term: 5, commit: 6, saved: 7, echo: Some(echo), before: LAST, entries };
    let piece =
        Piece { term: 1, transfer: 2, number: 3, is_last: true, bytes: Bytes::from_static(b"x") };
    for (body, bytes) in [
        (Body::PreVote { number: 1, term: 2, last: LAST }, "00 01 02 0304"),
        (Body::PreVoted { number: 1, term: 2, is_granted: true }, "01 01 02 01"),
        (Body::Vote { term: 2, last: LAST }, "02 02 0304"),
        (Body::Voted { term: 2, is_granted: true }, "03 02 01"),
        (Body::Append(append), "04 05 06 07 010809 0304 03 0005 01010101020103 02010178"),
        (
            Body::Appended(Appended { term: 5, last: LAST, commit: 6, has_fitted: true, echo }),
            "05 05 0304 06 01 0809",
        ),
        (Body::Piece(piece), "06 01 02 03 01 0178"),
        (Body::Pieces { transfer: 1, count: 2 }, "07 01 02"),
        (Body::Submit(Bytes::from_static(b"x")), "08 0178"),
        (Body::Read { number: 1, session: Some(2) }, "09 01 0102"),
        (Body::ReadAt { number: 1, index: 2 }, "0a 01 02"),
    ] {
        has(&batch::encode(&body), bytes);
    }
}

#[test]
fn operations_have_their_bytes() {
    let request = Request { session: 1, number: 3, floor: 2 };
    for (op, bytes) in [
        (Op::Begin(1, 2), "01 0302 0102"),
        (Op::Write(request, b"x"), "01 0504 010302 78"),
        (Op::Cancel(request), "01 0703 010302"),
        (Op::End(1), "01 0901 01"),
        (Op::Release(request, 4), "01 0b04 010302 04"),
    ] {
        let mut written = Batch::default();
        op.write(&mut written);
        let written = written.into_bytes();
        has(&written, bytes);
        assert_eq!(Op::read(&batch::read(&written).unwrap()[0]), Some(op));
    }
    let table = "t";
    let key = &b"k"[..];
    let range = Read::Range { table, from: key, to: Some(key), count: 2 };
    let reads = vec![Read::Key { table, key, is_there: true }, range, Read::Table { table }];
    let writes = vec![Write { table, key, value: Some(b"v"), form: 7, is_owned: true }];
    has(
        &batch::encode(&Change { at: 9, reads, writes }),
        "09 03 000174016b01 010174016b01016b02 020174 01 0174016b0101760701",
    );
}

#[test]
fn rows_and_heads_have_their_bytes() {
    let row = Row::new(1, b"k", (2, b"v"), Some(Owner { session: 3, holder: 4 })).unwrap();
    has(
        row.bytes(),
        "0100000000000000 0200000000000000 0100 01 6b 0300000000000000 0400000000000000 76",
    );
    assert!((0..row.bytes().len() - 1).all(|len| Row::decode(&row.bytes()[..len]).is_none()));
    let outcomes =
        [(1, Outcome::Committed(5)), (2, Outcome::Conflict), (3, Outcome::Cancelled)].into();
    let open = [(1, Session { token: 7, member: 8, floor: 1, outcomes })].into();
    let sessions = Sessions { begun: 1, open, ended: Vec::new() };
    let tables = vec![("t".to_owned(), 4)];
    let head = Head { last: LAST, config: Config::default(), sessions, tables };
    has(&batch::encode(&head), "0304 000000 01 01 01 070801 03 010005 0201 0302 00 01017404");
}
