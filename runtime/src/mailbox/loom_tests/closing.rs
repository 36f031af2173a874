//! The mailbox of a killed actor is closed, regardless of its contents.

use super::*;

/// A mailbox lives as long as a pid of its actor is held. A message that stayed in it after the actor was
/// killed would keep its caller waiting.
#[test]
fn message_is_refused_or_dropped_when_its_actor_is_killed() {
    let outcomes = Arc::new([const { AtomicUsize::new(0) }; 2]);
    let counted = Arc::clone(&outcomes);
    loom::model(move || {
        let mailbox = Arc::new(Mailbox::new(8, Overflow::Refuse));
        let message = Arc::new(());
        let sender = {
            let mailbox = Arc::clone(&mailbox);
            let message = Arc::clone(&message);
            thread::spawn(move || mailbox.push(message, None).is_ok())
        };
        mailbox.close();
        let sent = sender.join().expect("the thread should not panic");
        assert_eq!(Arc::strong_count(&message), 1, "the mailbox must not retain the message");
        counted[usize::from(sent)].fetch_add(1, Order::Relaxed);
    });
    assert!(outcomes.iter().all(|count| count.load(Order::Relaxed) > 0), "{outcomes:?}");
}

/// The actor may make room before it is killed, and the sender may be too late to use that room.
#[test]
fn sender_that_waits_for_room_learns_that_the_actor_is_killed() {
    // Without room and with room: whether the sender can be refused, and whether it can be accepted.
    for (makes_room, is_possible) in [(false, [true, false]), (true, [true, true])] {
        let outcomes = Arc::new([const { AtomicUsize::new(0) }; 2]);
        let counted = Arc::clone(&outcomes);
        bounded_model().check(move || {
            let mailbox = Arc::new(Mailbox::new(1, Overflow::Wait));
            let message = Arc::new(());
            mailbox.push(Arc::default(), None).expect("the mailbox should have room");
            let sender = {
                let mailbox = Arc::clone(&mailbox);
                let message = Arc::clone(&message);
                thread::spawn(move || block_on(mailbox.push_wait(message, None)).is_ok())
            };
            if makes_room {
                handle_once(&mailbox);
            }
            mailbox.close();
            let sent = sender.join().expect("the thread should not panic");
            assert_eq!(Arc::strong_count(&message), 1, "the mailbox must not retain the message");
            counted[usize::from(sent)].fetch_add(1, Order::Relaxed);
        });
        let outcomes = outcomes.each_ref().map(|count| count.load(Order::Relaxed) > 0);
        assert_eq!(outcomes, is_possible);
    }
}
