//! An actor's transaction writes its saved state together with rows of tables.

use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::rows::committed_rows;
use starlings_fixtures::world::{cut_off, fix_delay, heal, silence, three_voters};
use starlings_fixtures::{DEADLINE, alone_with_tables, assert_fails, simulate};
use tokio::time::sleep;

use super::journal::{Journal, JournalMethods as _, start, start_rival, stored};
use super::ledger::SECOND;

// promise: state.transaction: `cx.transaction` commits the state and the rows together or not at all, after the earlier
// saves of the instance, and only while the instance owns the state.
#[tokio::test(start_paused = true)]
async fn the_state_and_the_rows_are_committed_together_or_not_at_all() {
    let node = alone_with_tables().await;
    let (journal, _) = start(&node).await;
    journal.book(1).await.unwrap().unwrap();
    assert_fails!(journal.book(0).await.unwrap(), TableError::Aborted(_));
    assert_fails!(journal.book_another_type().await.unwrap(), TableError::BadValue(_));
    assert_eq!((stored(&node).await, committed_rows(&node).await), (vec![1], vec![(1, 1)]));
    journal.book(2).await.unwrap().unwrap();
    assert_eq!(
        (stored(&node).await, committed_rows(&node).await),
        (vec![1, 2], vec![(1, 1), (2, 1)])
    );
}

/// Sequence: one state is in flight and a second one waits, when the transaction begins.
// promise: state.transaction
#[test]
fn a_transaction_follows_earlier_saves_and_is_not_merged() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        fix_delay(&world, SECOND / 10);
        journal.push(1).unwrap();
        sleep(SECOND / 20).await;
        journal.push(2).unwrap();
        let bookings = [journal.book(3).send(), journal.book(4).send()];
        for booking in bookings {
            booking.await.unwrap().unwrap();
        }
        assert_eq!(stored(&node).await, [1, 2, 3, 4]);
        assert_eq!(committed_rows(&node).await, [(3, 1), (4, 1)]);
    });
}

// promise: state.transaction
#[tokio::test(start_paused = true)]
async fn a_replaced_instance_cannot_commit_even_without_saving() {
    let node = alone_with_tables().await;
    let (old, _) = start(&node).await;
    let exit = node.monitor(&old);
    let refused = old.mark_slowly(1).send();
    sleep(SECOND / 2).await;
    start_rival(&node).await;
    assert_fails!(refused.await.unwrap(), TableError::Replaced);
    assert_eq!(exit.await.reason.kind(), ExitReason::REPLACED);
    assert_eq!(committed_rows(&node).await, []);
}

#[test]
fn a_transaction_that_is_dropped_does_not_overwrite_a_later_state() {
    simulate(async |world| {
        let [_, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        silence(&world, &node);
        let call = journal.book_or_add(1, 2).timeout(DEADLINE).send();
        sleep(SECOND).await;
        heal(&world).await;
        call.await.unwrap();
        assert_eq!(stored(&node).await, [2]);
    });
}

/// Sequence: the write is sent over a network that has gone silent, and its outcome is unknown after 5 s.
#[test]
fn a_transaction_outlasts_a_short_outage_and_is_not_safe_to_retry_after_a_long_one() {
    for (outage, expected) in [(8 * SECOND, Ok(())), (20 * SECOND, Err(false))] {
        simulate(async |world| {
            let [_, node, _] = three_voters(&world).await;
            let (journal, _) = start(&node).await;
            silence(&world, &node);
            let booking = journal.book(1).timeout(DEADLINE).send();
            sleep(outage).await;
            heal(&world).await;
            assert_eq!(booking.await.unwrap().map_err(|error| error.is_retry_safe()), expected);
        });
    }
}

#[test]
fn a_transaction_is_not_sent_after_the_persist_before_it_has_failed() {
    simulate(async |world| {
        let [leader, node, _] = three_voters(&world).await;
        let (journal, _) = start(&node).await;
        cut_off(&world, &node).await;
        let lost = journal.add(1).timeout(DEADLINE).send();
        let booking = journal.book(2).timeout(DEADLINE).send();
        start(&leader).await;
        heal(&world).await;
        assert_fails!(lost.await, CallError::Down(_));
        assert_fails!(booking.await, CallError::Down(_));
        until(DEADLINE, async || !node.is_alive(journal.any())).await.unwrap();
        assert_eq!((stored(&leader).await, committed_rows(&leader).await), (vec![], vec![]));
    });
}

#[test]
fn a_table_error_is_the_reply_to_a_call_from_another_node() {
    simulate(async |world| {
        let [other, node, _] = three_voters(&world).await;
        let journal = other.pid::<Journal>(start(&node).await.0.any());
        let error = journal.book(0).await.unwrap().unwrap_err();
        assert!(error.is_retry_safe());
        assert_fails!(Err::<(), _>(error), TableError::Aborted(why) if why.to_string() == "no zeros");
    });
}
