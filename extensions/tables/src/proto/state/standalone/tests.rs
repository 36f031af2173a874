use std::time::Duration;

use starlings_replication::internal::proto::{Input, Machine as _, Output, batch};
use starlings_runtime::{Incarnation, NodeInstance};

use super::*;
use crate::proto::row::Row;
use crate::proto::wire::{Command, Read, Write};
use crate::proto::{Answer, Event, Random, Setup, Sizes};

const NOW: Duration = Duration::ZERO;
const TABLE: &str = "rows";

fn setup() -> Setup {
    let me = NodeInstance { node: "a@h".parse().unwrap(), incarnation: Incarnation(7) };
    Setup { me, list: Vec::new(), file: None, seed: 1, sizes: Sizes::default() }
}

/// Steps until all saves are done, and returns the last outcome.
fn settle(state: &mut State) -> Option<Outcome> {
    let mut outbox = Vec::new();
    state.handle(NOW, Input::Elapsed, &mut outbox);
    while state.is_saving() {
        state.saved(NOW, &mut outbox);
    }
    outbox.into_iter().rev().find_map(|output| {
        let Output::Event(Event::Answer(_, Answer::Done(outcome))) = output else { return None };
        Some(outcome)
    })
}

fn put(key: &[u8]) -> Change<'_> {
    let write = Write { table: TABLE, key, value: Some(key), form: 0, is_owned: false };
    Change { writes: vec![write], ..Change::default() }
}

fn write_through_log(state: &mut State, change: &Change<'_>) -> Outcome {
    state.write(NOW, batch::encode(change).into(), false);
    settle(state).unwrap()
}

fn write_directly(state: &mut State, change: Change<'_>) -> Option<Outcome> {
    Some(state.write_standalone(state.group()?, change)?.outcome)
}

fn with_session(setup: Setup) -> State {
    let mut state = State::new(NOW, setup);
    write_through_log(&mut state, &put(b"first"));
    state
}

fn rows_of(state: &State) -> Vec<Row> {
    let snapshot = state.snapshot().unwrap();
    snapshot.rows.tables().flat_map(|table| table.rows.from(&[])).collect()
}

#[test]
fn both_paths_give_the_same_outcomes_versions_and_rows() {
    let mut logged = with_session(setup());
    let mut mixed = with_session(setup());
    let mut random = Random(1);
    let mut conflicts = 0;
    for _ in 0..2000 {
        let [key, read] = [(); 2].map(|()| (random.next() % 8).to_be_bytes());
        let mut change = put(&key);
        change.at = logged.status().applied.saturating_sub(random.next() % 3);
        change.reads.push(Read::Key {
            table: TABLE,
            key: &read,
            is_there: !random.next().is_multiple_of(3),
        });
        for write in &mut change.writes {
            write.value.take_if(|_| random.next().is_multiple_of(4));
        }
        let expected = write_through_log(&mut logged, &change);
        let outcome = match random.next() % 10 {
            0 => write_through_log(&mut mixed, &change),
            _ => write_directly(&mut mixed, change).unwrap(),
        };
        assert_eq!(outcome, expected);
        assert_eq!(rows_of(&mixed), rows_of(&logged));
        conflicts += usize::from(outcome == Outcome::Conflict);
    }
    assert!((200..1800).contains(&conflicts), "{conflicts}");
}

#[test]
fn the_log_stays_short_without_any_step() {
    let mut state = with_session(setup());
    for _ in 0..2000 {
        write_directly(&mut state, put(b"key")).unwrap();
    }
    let log = &state.raft.as_ref().unwrap().replica.log;
    assert!(log.weight(0, u64::MAX) <= state.sizes.message_bytes);
}

#[test]
fn a_node_with_a_list_or_a_file_writes_through_its_log() {
    let listed = Setup { list: vec![setup().me.node], ..setup() };
    for setup in [listed, Setup { file: Some(None), ..setup() }] {
        assert_eq!(write_directly(&mut with_session(setup), put(b"key")), None);
    }
}

#[test]
fn the_first_write_begins_a_session() {
    let mut state = State::new(NOW, setup());
    settle(&mut state);
    assert!(state.client.is_current());
    assert_eq!(write_directly(&mut state, put(b"key")), None);
}

#[test]
fn a_write_does_not_overtake_a_request_or_cross_groups_or_follow_a_shutdown() {
    let mut state = with_session(setup());
    state.write(NOW, batch::encode(&put(b"earlier")).into(), false);
    assert_eq!(write_directly(&mut state, put(b"key")), None);
    settle(&mut state);

    let other = Group { salt: 1, ..state.group().unwrap() };
    assert!(state.write_standalone(other, put(b"key")).is_none());
    assert!(write_directly(&mut state, put(b"key")).is_some());

    state.handle(NOW, Input::Leaving, &mut Vec::new());
    assert_eq!(write_directly(&mut state, put(b"key")), None);
}

/// Goal: the spare tree of a table does not bring back its rows.
#[test]
fn a_table_that_was_cleared_or_dropped_has_only_later_rows() {
    for command in [Command::Clear(vec![TABLE]), Command::Drop(vec![TABLE])] {
        let mut state = with_session(setup());
        for number in 0..5000_u64 {
            write_directly(&mut state, put(&number.to_be_bytes()));
        }
        let mut views = vec![state.snapshot()];
        write_directly(&mut state, put(b"old"));
        state.command(NOW, batch::encode(&(Change::default(), command)).into());
        settle(&mut state);
        assert!(state.take_retired_trees().is_some() && state.take_retired_trees().is_none());
        for key in [b"a", b"b", b"c"] {
            views.push(state.snapshot());
            write_directly(&mut state, put(key));
        }
        let values: Vec<_> = rows_of(&state).iter().map(|row| row.value().to_vec()).collect();
        assert_eq!(values, [b"a", b"b", b"c"]);
    }
}
