use starlings_runtime::{Incarnation, NodeInstance};

use super::*;

fn made(query: Query, counts: impl IntoIterator<Item = u64>) -> Report {
    let mut rows = Rows::new(&["name", "count"], query).unwrap();
    for count in counts {
        rows.push([format!("row {count}").into(), count.into()]);
        assert!(rows.report.rows.len() <= 2 * rows.limit, "at most twice the limit is held");
    }
    rows.finish()
}

#[test]
fn rows_are_those_that_filtering_sorting_and_cutting_all_of_them_gives() {
    let all: Vec<u64> = (0..1000).map(|at| at * 7919 % 1009).collect();
    for (limit, is_sorted) in
        [0, 1, 7, 100, 5000].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut query = Query::new("any").filter("1").limit(limit);
        let mut wanted: Vec<_> = all.iter().filter(|it| it.to_string().contains('1')).collect();
        let total = wanted.len() as u64;
        if is_sorted {
            query = query.sort_by("count");
            wanted.sort_by(|one, other| other.cmp(one));
        }
        let wanted: Vec<_> = wanted.into_iter().take(limit).map(|it| Cell::Count(*it)).collect();
        let report = made(query, all.clone());
        assert_eq!(report.column("count").cloned().collect::<Vec<_>>(), wanted);
        assert_eq!(report.total, total);
    }
}

#[test]
fn limit_has_a_limit() {
    let report = made(Query::new("any").limit(usize::MAX), 0..=ROWS_MAX as u64);
    assert_eq!((report.rows.len(), report.total), (ROWS_MAX, ROWS_MAX as u64 + 1));
}

#[test]
fn a_search_ignores_case_and_finds_a_pid_only_by_a_whole_node_name_or_its_number() {
    let node = NodeInstance { node: "shop@a".parse().unwrap(), incarnation: Incarnation(7) };
    let finds = |query: Query| {
        let mut rows = Rows::new(&["name", "pid"], query).unwrap();
        rows.push(["user/Боб".into(), AnyPid::unbound(node.clone(), 8).into()]);
        rows.finish().total == 1
    };

    for text in ["USER/боб", "Shop@a", ".8>"] {
        assert!(finds(Query::new("names").search(text)), "{text}");
    }
    assert!(!finds(Query::new("names").search("shop")));
    assert!(!finds(Query::new("names").filter("USER")));
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// These bytes must not change, because deployed nodes send them.
#[test]
fn queries_and_answers_have_their_bytes() {
    let query = Query::new("r").sort_by("c").filter("f").limit(9);
    assert_eq!(hex(&query.encode()), "010309017201016301016609");
    let search = query.clone().search("f");
    assert_eq!(hex(&search.encode()), "0103090172010163010166090c00");
    for query in [query, search] {
        assert_eq!(Query::decode(&query.encode()), Some(query));
    }
    let node = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(7) };
    let time = Duration::new(3, 4).into();
    let pid = AnyPid::unbound(node, 8).into();
    let cells = [Cell::Empty, true.into(), 2_u64.into(), time, "t".into(), pid];
    let rows = cells.map(|cell| vec![cell]).into();
    let known = || vec!["k".to_owned()];
    let answers = [
        (
            Ok(Report { columns: vec!["c".to_owned()], rows, total: 9, ..Report::default() }),
            "01051d 010163 06 0100 010101 010202 01030304 01040174 0105036140680708 09",
        ),
        (Ok(Report { cost: Duration::new(1, 2), ..Report::default() }), "010503 000000 0a02 0102"),
        (Err(ReportError::NoReport { known: known() }), "010703 01016b"),
        (Err(ReportError::NoColumn { known: known() }), "010903 01016b"),
    ];
    for (answer, bytes) in answers {
        assert_eq!(hex(&encode(&answer)), bytes.replace(' ', ""));
        assert_eq!(decode(&encode(&answer)), answer);
    }
}

#[test]
fn later_fields_and_messages_are_skipped_and_a_ragged_report_is_refused() {
    let mut report = made(Query::new("any"), 0..3);
    let mut later = Batch::default();
    later.push(77, Need::Optional, b"later");
    later.push(ROWS, Need::Required, &batch::encode(&(&report, "later")));
    assert_eq!(decode(&later.into_bytes()), Ok(report.clone()));
    let query = Batch::of(QUERY, Need::Required, &(Query::new("any"), "later"));
    assert_eq!(Query::decode(&query), Some(Query::new("any")));
    report.rows[1].pop();
    let refused = decode(&encode(&Ok(report)));
    assert!(matches!(refused, Err(ReportError::Call(CallError::BadMessage(_)))));
}
