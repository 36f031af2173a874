//! Model checks the mailbox with loom: explores the interleavings of one or two senders with the actor, to check that
//! no message or wake-up is lost. Tests that use `bounded_model` explore only those with at most three preemptions.

mod closing;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering as Order};
use std::task::{Context, Poll, Waker};

use loom::future::block_on;
use loom::thread;

use super::recorder::Recorder;
use super::*;
use crate::Supervisor;
use crate::mailbox::queue::Queue;
use crate::message::erased::ActorType;
use crate::reason::ExitReason;
use crate::remote::backpressure::ReceiverKey;
use crate::scheduling::BoxFuture;
use crate::sync::bounded_model;

/// Takes batches until the actor has to stop. Returns the messages and the exit reason.
fn work_off(mailbox: &Mailbox<u32>) -> (Vec<u32>, ExitReason) {
    block_on(async {
        let mut batch = Queue::default();
        let mut seen = Vec::new();
        loop {
            if let Err(reason) = mailbox.take(&mut batch).await {
                return (seen, reason);
            }
            loop {
                let needs_attention = mailbox.needs_attention();
                let Some(item) = batch.pop_front() else { break };
                if let Item::Message(message) = item {
                    mailbox.note_handled();
                    seen.push(message);
                }
                if needs_attention {
                    mailbox.make_room();
                }
            }
        }
    })
}

#[test]
fn every_message_of_two_senders_comes_in_the_order_of_each() {
    bounded_model().check(|| {
        let mailbox = Arc::new(Mailbox::new(8, Overflow::Refuse));
        let sender = |messages: &'static [u32]| {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || {
                for message in messages {
                    mailbox.push(*message, None).expect("the mailbox should have room");
                }
            })
        };
        let two = sender(&[10, 11]);
        let one = sender(&[20]);
        let actor = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || work_off(&mailbox))
        };
        two.join().expect("the thread should not panic");
        one.join().expect("the thread should not panic");
        mailbox.drain(ExitReason::Shutdown);
        let (seen, reason) = actor.join().expect("the thread should not panic");
        assert_eq!(reason, ExitReason::Shutdown);
        let of = |tens| seen.iter().filter(|m| **m / 10 == tens).collect::<Vec<_>>();
        assert_eq!((of(1), of(2)), (vec![&10, &11], vec![&20]));
    });
}

#[test]
fn stop_is_seen_by_an_actor_that_goes_to_sleep() {
    loom::model(|| {
        let mailbox = Arc::new(Mailbox::<u32>::new(8, Overflow::Refuse));
        let actor = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || work_off(&mailbox).1)
        };
        mailbox.stop(ExitReason::Normal);
        assert_eq!(actor.join().expect("the thread should not panic"), ExitReason::Normal);
    });
}

/// The sender stops the actor after its message was accepted. A sender that is not woken would wait forever.
#[test]
fn sender_that_waits_for_room_is_woken_when_there_is_some() {
    bounded_model().check(|| {
        let mailbox = Arc::new(Mailbox::new(1, Overflow::Wait));
        mailbox.push(1, None).expect("the mailbox should have room");
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || {
                let sent = block_on(mailbox.push_wait(2, None));
                mailbox.drain(ExitReason::Shutdown);
                sent
            })
        };
        let (seen, _) = work_off(&mailbox);
        assert_eq!(sender.join().expect("the thread should not panic"), Ok(()));
        assert_eq!(seen, [1, 2]);
    });
}

/// Returns a sender that is already waiting, and must be polled to continue.
fn waiting(mailbox: &Arc<Mailbox<u32>>, message: u32) -> BoxFuture<'static, Result<(), u32>> {
    let mailbox = Arc::clone(mailbox);
    let mut sending = Box::pin(async move { mailbox.push_wait(message, None).await });
    let polled = sending.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending(), "there is no room yet");
    sending
}

/// One task owns both senders, and polls them in order.
#[test]
fn senders_that_wait_are_let_in_in_order_as_room_is_made() {
    bounded_model().check(|| {
        let mailbox = Arc::new(Mailbox::new(1, Overflow::Wait));
        mailbox.push(1, None).expect("the mailbox should have room");
        let mut sending = [2, 3].map(|message| Some(waiting(&mailbox, message)));
        let senders = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || {
                block_on(poll_fn(|cx| {
                    for waits in &mut sending {
                        waits.take_if(|waits| waits.as_mut().poll(cx).is_ready());
                    }
                    let is_done = sending.iter().all(Option::is_none);
                    if is_done { Poll::Ready(()) } else { Poll::Pending }
                }));
                mailbox.drain(ExitReason::Shutdown);
            })
        };
        let (seen, _) = work_off(&mailbox);
        senders.join().expect("the thread should not panic");
        assert_eq!(seen, [1, 2, 3]);
    });
}

/// The sender that gives up may already have been woken for the free slot. Unless the next sender is woken in its place,
/// that sender waits forever.
#[test]
fn sender_that_gives_up_leaves_its_turn_to_the_next() {
    bounded_model().check(|| {
        let mailbox = Arc::new(Mailbox::new(1, Overflow::Wait));
        mailbox.push(1, None).expect("the mailbox should have room");
        let hasty = waiting(&mailbox, 2);
        let patient = waiting(&mailbox, 3);
        let senders = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || {
                drop(hasty);
                assert_eq!(block_on(patient), Ok(()));
                mailbox.drain(ExitReason::Shutdown);
            })
        };
        let (seen, _) = work_off(&mailbox);
        senders.join().expect("the thread should not panic");
        assert_eq!(seen, [1, 3]);
    });
}

/// A method with a guard is *full* when no more of its messages may be postponed. Its senders then wait, even though
/// the mailbox has room.
#[test]
fn sender_whose_method_is_full_continues_when_it_is_opened() {
    loom::model(|| {
        let mailbox = Arc::new(Mailbox::new(8, Overflow::Refuse).guarded(|_| Some(0)));
        mailbox.shut_method(0);
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || block_on(mailbox.push_wait(1, None)))
        };
        mailbox.open_methods();
        assert_eq!(sender.join().expect("the thread should not panic"), Ok(()));
    });
}

#[test]
fn sender_that_waits_for_room_gets_it_or_learns_of_the_end() {
    // Counts how often the sender got room, and how often it learned of the actor's exit.
    let outcomes = Arc::new([const { AtomicUsize::new(0) }; 2]);
    let counted = Arc::clone(&outcomes);
    bounded_model().check(move || {
        let mailbox = Arc::new(Mailbox::new(1, Overflow::Wait));
        mailbox.push(1, None).expect("the mailbox should have room");
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || block_on(mailbox.push_wait(2, None)))
        };
        let actor = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || work_off(&mailbox).0)
        };
        mailbox.drain(ExitReason::Shutdown);
        let sent = sender.join().expect("the thread should not panic");
        let seen = actor.join().expect("the thread should not panic");
        match sent {
            Ok(()) => assert_eq!(seen, [1, 2]),
            Err(unsent) => assert_eq!((unsent, seen), (2, vec![1])),
        }
        counted[usize::from(sent.is_err())].fetch_add(1, Order::Relaxed);
    });
    let outcomes = outcomes.each_ref().map(|count| count.load(Order::Relaxed));
    assert!(!outcomes.contains(&0), "both outcomes must occur: {outcomes:?}");
}

#[test]
fn info_is_seen_by_an_actor_that_goes_to_sleep() {
    loom::model(|| {
        let mailbox = Arc::new(Mailbox::<u32>::new(8, Overflow::Refuse));
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || {
                mailbox.push_info(Info::new("first"));
                mailbox.push_info(Info::new("second"));
            })
        };
        // Nothing else wakes the actor.
        let mut seen = 0;
        block_on(async {
            let mut batch = Queue::default();
            while seen < 2 {
                mailbox.take(&mut batch).await.expect("nothing stops the actor");
                seen += std::iter::from_fn(|| batch.pop_front()).count();
            }
        });
        sender.join().expect("the thread should not panic");
        assert_eq!(seen, 2);
    });
}

/// A sender that finds the lock held backs off for a while, and then tries again.
#[test]
fn senders_that_meet_at_the_lock_lose_nothing() {
    let met = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&met);
    bounded_model().check(move || {
        let mut mailbox = Mailbox::new(8, Overflow::Refuse);
        mailbox.shared.locked.try_lock_can_fail = true;
        let mailbox = Arc::new(mailbox);
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || {
                for message in [10, 11] {
                    mailbox.push(message, None).expect("the mailbox should have room");
                }
            })
        };
        for message in [20, 21] {
            mailbox.push(message, None).expect("the mailbox should have room");
        }
        sender.join().expect("the thread should not panic");
        let contended_at = mailbox.locked.lock().state.pressure.contended_at;
        counted.fetch_add(usize::from(contended_at > 0), Order::Relaxed);
        mailbox.drain(ExitReason::Shutdown);
        let (seen, _) = work_off(&mailbox);
        let of = |tens| seen.iter().filter(|m| **m / 10 == tens).collect::<Vec<_>>();
        assert_eq!((of(1), of(2)), (vec![&10, &11], vec![&20, &21]));
    });
    assert!(met.load(Order::Relaxed) > 0, "the senders never contended for the lock");
}

#[test]
fn message_is_handled_or_refused_when_the_mailbox_closes() {
    loom::model(|| {
        let mailbox = Arc::new(Mailbox::new(8, Overflow::Refuse));
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            thread::spawn(move || mailbox.push(1, None).is_ok())
        };
        mailbox.drain(ExitReason::Shutdown);
        let (seen, _) = work_off(&mailbox);
        let sent = sender.join().expect("the thread should not panic");
        assert_eq!(seen.len(), usize::from(sent), "exactly the accepted messages are handled");
    });
}

/// Takes and handles one batch, and does not come back for more.
fn handle_once<M: Send + 'static>(mailbox: &Mailbox<M>) {
    let mut batch = Queue::default();
    let taken = pin!(mailbox.take(&mut batch)).poll(&mut Context::from_waker(Waker::noop()));
    assert!(taken.is_ready(), "a batch should be ready");
    while let Some(_message) = batch.pop_front() {
        mailbox.note_handled();
        if mailbox.needs_attention() {
            mailbox.make_room();
        }
    }
}

/// When a pause and a resume race, the last one sent to the peer must match the mailbox's state. Otherwise the peer
/// would wait forever, or keep sending until its session is closed for flooding.
#[test]
fn peer_is_told_last_whether_it_is_to_pause() {
    bounded_model().check(|| {
        let mailbox = Arc::new(Mailbox::new(1, Overflow::Refuse));
        let (peer, recorder) = Recorder::peer();
        let fill = {
            let mailbox = Arc::clone(&mailbox);
            move || {
                for message in 0..2 {
                    let key = ReceiverKey(7);
                    let arrival = Arrival {
                        casts: &[],
                        is_call: false,
                        peer: &peer,
                        key,
                        bytes: 1,
                        actor: ActorType::of::<Supervisor>(),
                    };
                    let messages = std::iter::once(Item::Message(message));
                    if mailbox.push_all(messages, &arrival).ok() == Some(Verdict::Pause(key)) {
                        mailbox.tell_pause(&peer, key, true);
                    }
                }
            }
        };
        fill();
        let reader = thread::spawn(fill);
        handle_once(&mailbox);
        reader.join().expect("the thread should not panic");
        let is_paused = !mailbox.locked.lock().state.pressure.waiting.is_empty();
        assert_eq!(recorder.told().last(), Some(&is_paused));
    });
}
