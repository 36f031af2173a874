mod arriving;

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::Instant;

use super::*;
use crate::Supervisor;
use crate::mailbox::queue::Queue;
use crate::message::erased::ActorType;
use crate::reason::ExitReason;
use crate::testing::Woken;

fn poll<T>(future: impl Future<Output = T>, woken: &Arc<Woken>) -> Poll<T> {
    let waker = Waker::from(Arc::clone(woken));
    pin!(future).as_mut().poll(&mut Context::from_waker(&waker))
}

fn remote(bytes: usize) -> Origin {
    Origin::Remote { bytes }
}

fn messages(batch: &mut Queue<Item<u32>>) -> Vec<u32> {
    std::iter::from_fn(|| batch.pop_front()).filter_map(Item::into_message).collect()
}

fn mailbox(overflow: Overflow) -> (Mailbox<u32>, Arc<Woken>, Queue<Item<u32>>) {
    (Mailbox::new(2, overflow), Arc::default(), Queue::default())
}

#[test]
fn only_the_first_message_wakes_an_idle_actor_and_all_are_taken_at_once() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::Refuse);
    assert!(poll(mailbox.take(&mut batch), &woken).is_pending());
    mailbox.push(1, None).unwrap();
    mailbox.push(2, None).unwrap();
    assert_eq!(woken.count(), 1);
    assert!(matches!(mailbox.push(3, None), Err(Refused::Full(3))));
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    assert!(
        matches!(mailbox.push(3, None), Err(Refused::Full(3))),
        "messages that are taken but not handled still count"
    );
    mailbox.note_handled();
    mailbox.push(3, None).unwrap();
    assert_eq!(messages(&mut batch), [1, 2]);
}

/// Takes the next message, as the actor's loop does.
fn handle(mailbox: &Mailbox<u32>, batch: &mut Queue<Item<u32>>) -> Option<u32> {
    let needs_attention = mailbox.needs_attention();
    let message = batch.pop_front()?.into_message();
    mailbox.note_handled();
    if needs_attention {
        mailbox.make_room();
    }
    message
}

/// A waiting sender, and how often it was woken.
type Sender<'a> = (std::pin::Pin<Box<dyn Future<Output = Result<(), u32>> + 'a>>, Arc<Woken>);

fn sender(mailbox: &Mailbox<u32>, message: u32) -> Sender<'_> {
    let mut sending = Box::pin(mailbox.push_wait(message, None));
    let woken = Arc::default();
    assert!(poll(sending.as_mut(), &woken).is_pending());
    (sending, woken)
}

fn woken(senders: &[Sender<'_>]) -> Vec<u32> {
    senders.iter().map(|(_, woken)| woken.count()).collect()
}

#[test]
fn senders_that_wait_are_woken_one_by_one_as_messages_are_taken_in_hand() {
    let (mailbox, actor, mut batch) = mailbox(Overflow::Wait);
    (1..=2).for_each(|message| assert!(mailbox.push(message, None).is_ok()));
    let mut senders: Vec<_> = (3..=5).map(|message| sender(&mailbox, message)).collect();
    assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
    assert_eq!(woken(&senders), [0, 0, 0], "the messages are taken, but not handled yet");
    assert_eq!(handle(&mailbox, &mut batch), Some(1));
    assert_eq!(woken(&senders), [1, 0, 0]);
    let mut come = |at: usize| poll(senders[at].0.as_mut(), &Arc::default());
    assert_eq!([come(2), come(1)], [Poll::Pending; 2], "it is not their turn");
    assert_eq!(come(0), Poll::Ready(Ok(())));
    assert_eq!(handle(&mailbox, &mut batch), Some(2));
    assert_eq!([come(2), come(1)], [Poll::Pending, Poll::Ready(Ok(()))]);
    assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
    assert_eq!((handle(&mailbox, &mut batch), come(2)), (Some(3), Poll::Ready(Ok(()))));
    assert!(!mailbox.needs_attention(), "no sender is waiting any more");
}

/// The actor hangs, and senders give up. The mailbox forgets those senders, and the room for which one of them was
/// woken goes to the next sender.
#[test]
fn senders_that_give_up_leave_nothing_and_their_turn_to_the_next() {
    let (mailbox, actor, mut batch) = mailbox(Overflow::Wait);
    (1..=2).for_each(|message| assert!(mailbox.push(message, None).is_ok()));
    let mut senders: Vec<_> = (3..=5).map(|message| sender(&mailbox, message)).collect();
    drop(senders.remove(0));
    assert_eq!(woken(&senders), [0, 0], "the dropped sender had not been woken");
    assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
    handle(&mailbox, &mut batch);
    assert_eq!(woken(&senders), [1, 0]);
    drop(senders.remove(0));
    assert_eq!(woken(&senders), [1]);
    drop(senders);
    assert!(mailbox.locked.lock().state.pressure.waiting.is_empty());
    // No room is reserved for them if a new sender arrives after the actor has checked for waiting senders.
    let fill = || while mailbox.push(6, None).is_ok() {};
    assert_eq!(handle(&mailbox, &mut batch), Some(2));
    fill();
    assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
    assert_eq!(handle(&mailbox, &mut batch), Some(6));
    fill();
    assert!(!mailbox.needs_attention());
    let late = sender(&mailbox, 7);
    assert_eq!(messages(&mut batch), [6]);
    mailbox.note_handled();
    assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
    assert_eq!(woken(&[late]), [1]);
}

/// Waking all of them for each message would take a million wake-ups.
#[test]
fn a_thousand_senders_that_wait_are_woken_a_few_times_each() {
    const COUNT: u32 = 1000;
    let (mailbox, actor, mut batch) = mailbox(Overflow::Wait);
    (0..2).for_each(|message| assert!(mailbox.push(message, None).is_ok()));
    let mut senders: Vec<_> = (2..COUNT).map(|message| sender(&mailbox, message)).collect();
    let mut seen = Vec::new();
    let mut wakes = 0;
    while poll(mailbox.take(&mut batch), &actor).is_ready() {
        seen.extend(std::iter::from_fn(|| handle(&mailbox, &mut batch)));
        senders.retain_mut(|(sending, woken)| {
            let times = woken.take();
            wakes += times;
            times == 0 || poll(sending.as_mut(), woken).is_pending()
        });
    }
    assert_eq!(seen, (0..COUNT).collect::<Vec<_>>(), "messages are handled in arrival order");
    assert!(wakes < 3 * COUNT, "{wakes}");
}

#[test]
fn closed_or_draining_mailbox_gives_messages_back_and_wakes_who_waits() {
    for drains in [false, true] {
        let (mailbox, woken, mut batch) = mailbox(Overflow::Wait);
        mailbox.push(1, None).unwrap();
        mailbox.push(2, None).unwrap();
        let sender = Arc::<Woken>::default();
        let mut waiting = Box::pin(mailbox.push_wait(3, None));
        assert!(poll(waiting.as_mut(), &sender).is_pending());
        match drains {
            true => mailbox.drain(ExitReason::Shutdown),
            false => mailbox.close(),
        }
        assert_eq!(sender.count(), 1);
        assert_eq!(poll(waiting.as_mut(), &sender), Poll::Ready(Err(3)));
        assert!(matches!(mailbox.push(4, None), Err(Refused::Closed(4))));
        if drains {
            assert_eq!(poll(mailbox.take(&mut batch), &woken), Poll::Ready(Ok(())));
            assert_eq!(messages(&mut batch), [1, 2]);
            let end = poll(mailbox.take(&mut batch), &woken);
            assert_eq!(end, Poll::Ready(Err(ExitReason::Shutdown)));
        }
    }
}

#[test]
fn bytes_of_other_nodes_are_bounded_but_one_message_is_always_taken() {
    let mailbox = Mailbox::new(100, Overflow::Refuse);
    let woken = Arc::default();
    let mut batch = Queue::default();
    mailbox.push_with_policy(1, None, remote(2 * REMOTE_BYTES_MAX)).unwrap();
    assert!(matches!(mailbox.push_with_policy(2, None, remote(1)), Err(Refused::Full(2))));
    mailbox.push(3, None).unwrap();
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    assert!(
        matches!(mailbox.push_with_policy(2, None, remote(1)), Err(Refused::Full(2))),
        "messages that are taken but not handled still count"
    );
    messages(&mut batch);
    assert!(poll(mailbox.take(&mut batch), &woken).is_pending());
    mailbox.push_with_policy(4, None, remote(REMOTE_BYTES_MAX - 1)).unwrap();
    mailbox.push_with_policy(5, None, remote(1)).unwrap();
    assert!(matches!(mailbox.push_with_policy(6, None, remote(1)), Err(Refused::Full(6))));
}

/// Otherwise the mailbox would stay full for other nodes forever, even though it holds only two messages.
#[test]
fn the_bytes_of_what_is_dropped_for_its_age_go_with_it() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::DropOldest);
    for message in 0..100 {
        let dropped =
            mailbox.push_with_policy(message, None, remote(REMOTE_BYTES_MAX / 4)).unwrap();
        assert_eq!(dropped, message.checked_sub(2));
    }
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    assert_eq!(messages(&mut batch), [98, 99]);
}

#[test]
fn dropping_the_oldest_spares_events_and_what_is_in_hand() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::DropOldest);
    assert_eq!(mailbox.push(1, None).unwrap(), None);
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    mailbox.push_info(Info::new("event"));
    assert_eq!(mailbox.push(2, None).unwrap(), None);
    assert_eq!(mailbox.push(3, None).unwrap(), None, "the event does not count");
    assert_eq!(mailbox.push(4, None).unwrap(), Some(2), "the event is not dropped");
    assert_eq!(messages(&mut batch), [1]);
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    assert!(matches!(batch.front(), Some(Item::Info(_))));
    assert_eq!(messages(&mut batch), [3, 4]);
    assert_eq!(mailbox.fill().dropped, 1);
}

/// A tick of the coarse clock, on systems with long ticks.
const LAG_MAX: Duration = Duration::from_millis(15);

#[test]
fn the_oldest_is_as_old_as_the_first_of_its_batch() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::DropOldest);
    // Both the arrival of the message and the reading of its age are bracketed by two exact times. The coarse clock
    // lags behind.
    let push = |message| {
        let before = Instant::now();
        assert!(mailbox.push(message, None).is_ok());
        let after = Instant::now();
        while after.elapsed() < Duration::from_millis(50) {
            std::thread::yield_now();
        }
        (before, after)
    };
    let assert_age = |(before, after): (Instant, Instant)| {
        let at_least = after.elapsed().saturating_sub(LAG_MAX);
        let age = mailbox.fill().oldest.unwrap();
        let at_most = before.elapsed() + LAG_MAX;
        assert!(
            (at_least..=at_most).contains(&age),
            "{age:?} is not between {at_least:?} and {at_most:?}"
        );
    };
    let first = push(1);
    assert_age(first);
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    let second = push(2);
    assert_age(first);
    mailbox.note_handled();
    assert_age(second);
    mailbox.note_handled();
    assert_eq!(mailbox.fill().oldest, None);
}

#[test]
fn capacity_zero_is_one() {
    let mailbox = Mailbox::new(0, Overflow::Refuse);
    mailbox.push(1, None).unwrap();
    assert!(matches!(mailbox.push(2, None), Err(Refused::Full(2))));
}

/// A mailbox may hold many small messages, so the other kinds of entries must not make each of them larger.
#[test]
fn a_small_message_takes_two_words() {
    #[expect(dead_code, reason = "only its size is looked at")]
    enum Small {
        Add(u64),
        Get(crate::call::reply::Reply<u64>),
    }
    assert_eq!(size_of::<Item<Small>>(), 2 * size_of::<usize>());
}

#[test]
fn room_that_a_woken_sender_has_taken_is_kept_for_it_no_longer() {
    let (mailbox, actor, mut batch) = mailbox(Overflow::Wait);
    for round in 0..3 {
        while mailbox.push(0, None).is_ok() {}
        let (mut sending, woken) = sender(&mailbox, 1);
        assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
        // The actor misses the sender, and sees it when it takes its next batch.
        messages(&mut batch).iter().for_each(|_| mailbox.note_handled());
        assert!(poll(mailbox.take(&mut batch), &actor).is_pending());
        assert_eq!(woken.count(), 1, "round {round}");
        assert!(poll(sending.as_mut(), &woken).is_ready());
    }
}

#[test]
fn a_new_sender_leaves_the_room_to_one_that_was_woken_for_it() {
    let (mailbox, actor, mut batch) = mailbox(Overflow::Wait);
    (1..=2).for_each(|message| assert!(mailbox.push(message, None).is_ok()));
    let (mut first, woken) = sender(&mailbox, 3);
    assert!(poll(mailbox.take(&mut batch), &actor).is_ready());
    handle(&mailbox, &mut batch);

    let _second = sender(&mailbox, 4);
    assert_eq!(mailbox.try_push(5), Err(5));
    assert!(poll(first.as_mut(), &woken).is_ready());
}
