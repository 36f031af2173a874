//! Messages from other nodes, and the sessions that are told to pause.

use super::recorder::Recorder;
use super::*;
use crate::remote::backpressure::ReceiverKey;
use crate::remote::peer::Peer;

fn peer() -> Arc<Peer> {
    Recorder::peer().0
}

const KEY: ReceiverKey = ReceiverKey(7);

fn arrival(peer: &Arc<Peer>, bytes: usize) -> Arrival<'_> {
    Arrival {
        peer,
        key: KEY,
        bytes,
        casts: &[],
        is_call: false,
        actor: ActorType::of::<Supervisor>(),
    }
}

#[test]
fn sessions_are_told_to_pause_once_and_flood_only_so_far() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::Refuse);
    let peer = peer();
    let arrive = |bytes| {
        let arrival = arrival(&peer, bytes);
        mailbox.push_all(std::iter::once(Item::Message(0)), &arrival).unwrap()
    };
    assert_eq!([arrive(1), arrive(1), arrive(1)], [Verdict::Go, Verdict::Go, Verdict::Pause(KEY)]);
    let under_way = remote_backpressure::AFTER_PAUSE_BYTES_MAX - size_of::<Item<u32>>();
    assert_eq!(arrive(under_way), Verdict::Go, "the message may have been in flight");
    assert_eq!(arrive(1), Verdict::Flooding);
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    messages(&mut batch).iter().for_each(|_| mailbox.note_handled());
    assert!(poll(mailbox.take(&mut batch), &woken).is_pending());
    assert_eq!(arrive(1), Verdict::Go, "the peer was resumed, which resets the count");
    mailbox.close();
    let arrival = arrival(&peer, 1);
    assert!(mailbox.push_all(std::iter::once(Item::Message(0)), &arrival).is_err());
}

/// A message without arguments has no encoded bytes, but still takes memory.
#[test]
fn messages_without_bytes_flood_too() {
    const ITEM_BYTES: usize = size_of::<Item<[u64; 1024]>>();
    let mailbox = Mailbox::<[u64; 1024]>::new(1, Overflow::Refuse);
    let peer = peer();
    let arrive = |count: usize| {
        let arrival = arrival(&peer, 0);
        let messages = (0..count).map(|_| Item::Message([0; 1024]));
        let verdict = mailbox.push_all(messages, &arrival).unwrap();
        // The test need not keep the messages.
        mailbox.shared.locked.lock().queue = Queue::default();
        verdict
    };
    assert_eq!([arrive(1), arrive(1)], [Verdict::Go, Verdict::Pause(KEY)]);
    let quarter = remote_backpressure::AFTER_PAUSE_BYTES_MAX / ITEM_BYTES / 4;
    assert_eq!([(); 4].map(|()| arrive(quarter)), [Verdict::Go; 4]);
    assert_eq!(arrive(4), Verdict::Flooding);
}

/// Otherwise the resume would arrive before its pause, and the sender would wait for ever.
#[test]
fn room_that_is_made_before_the_pause_is_sent_is_told_by_who_sends_it() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::Refuse);
    let (peer, recorder) = Recorder::peer();
    let mut fill_and_work_off = || {
        let arrive = || {
            let arrival = arrival(&peer, 1);
            mailbox.push_all(std::iter::once(Item::Message(0)), &arrival).unwrap()
        };
        while arrive() != Verdict::Pause(KEY) {}
        assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
        messages(&mut batch).iter().for_each(|_| mailbox.note_handled());
        assert!(poll(mailbox.take(&mut batch), &woken).is_pending());
    };
    fill_and_work_off();
    assert_eq!(recorder.told(), [false], "the reader is slow");
    mailbox.tell_pause(&peer, KEY, true);
    assert_eq!(recorder.told(), [false, true, false]);
    // Two readers of one session: each checks the state after its own pause.
    fill_and_work_off();
    fill_and_work_off();
    (0..2).for_each(|_| mailbox.tell_pause(&peer, KEY, true));
    assert_eq!(recorder.told()[3..], [false, false, true, false, true, false]);
}

/// Otherwise the sender would keep sending without another pause, until its session is closed for flooding.
#[test]
fn pause_that_is_sent_before_the_resume_of_an_earlier_one_is_told_again() {
    let (mailbox, woken, mut batch) = mailbox(Overflow::Refuse);
    let (peer, recorder) = Recorder::peer();
    let fill = || {
        let arrival = arrival(&peer, 1);
        let arrive = || mailbox.push_all(std::iter::once(Item::Message(0)), &arrival).unwrap();
        while arrive() != Verdict::Pause(KEY) {}
        mailbox.tell_pause(&peer, KEY, true);
    };
    fill();
    assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
    messages(&mut batch).iter().for_each(|_| mailbox.note_handled());
    let wakeups = mailbox.take_waiters_for_batch(&mut mailbox.locked.lock().state);
    fill();
    wakeups.wake(&mailbox);
    assert_eq!(recorder.told(), [true, true, false, true]);
}

#[test]
fn the_age_of_what_comes_from_elsewhere_is_known() {
    let mailbox = Mailbox::<u32>::new(2, Overflow::Refuse);
    let peer = peer();
    assert_eq!(mailbox.fill().oldest, None);
    mailbox.push_all(std::iter::once(Item::Message(0)), &arrival(&peer, 1)).unwrap();
    assert!(mailbox.fill().oldest.is_some());
}

#[test]
fn bytes_fill_a_mailbox_too() {
    let mailbox = Mailbox::<u32>::new(100, Overflow::Refuse);
    let peer = peer();
    let arrival = arrival(&peer, REMOTE_BYTES_MAX);
    let arrive = || mailbox.push_all(std::iter::once(Item::Message(0)), &arrival).unwrap();
    assert_eq!([arrive(), arrive()], [Verdict::Go, Verdict::Pause(KEY)]);
}

/// Otherwise local senders that take every free slot would starve the senders on other nodes.
#[test]
fn sender_elsewhere_continues_though_another_one_keeps_the_mailbox_full() {
    const CAPACITY: usize = 4;
    let mailbox = Mailbox::<u32>::new(CAPACITY, Overflow::Wait);
    let woken = Arc::default();
    let peer = peer();
    let mut batch = Queue::default();
    let arrive = || {
        let messages = std::iter::once(Item::Message(0));
        mailbox.push_all(messages, &arrival(&peer, 1)).unwrap()
    };
    assert!((0..4).all(|message| mailbox.push(message, None).is_ok()));
    assert_eq!(arrive(), Verdict::Pause(KEY));
    for _ in 0..CAPACITY {
        let mut waits = pin!(mailbox.push_wait(9, None));
        assert!(poll(waits.as_mut(), &woken).is_pending());
        while poll(waits.as_mut(), &woken).is_pending() {
            if handle(&mailbox, &mut batch).is_none() {
                assert!(poll(mailbox.take(&mut batch), &woken).is_ready());
            }
        }
    }
    assert_eq!(arrive(), Verdict::Pause(KEY), "the peer was resumed, and is paused again");
}

/// The session sends five times the capacity whenever it is resumed.
#[test]
fn a_local_sender_and_a_session_share_a_full_mailbox_which_stays_bounded() {
    const LOCAL: u32 = 1;
    let mailbox = Mailbox::<u32>::new(4, Overflow::Refuse);
    let (woken, peer, mut batch) = (Arc::default(), peer(), Queue::default());
    let is_paused = || !mailbox.locked.lock().state.pressure.waiting.paused.is_empty();
    let mut sending = Box::pin(mailbox.push_wait(LOCAL, None));
    let mut handled = Vec::new();

    while handled.len() < 1000 {
        while !is_paused() {
            mailbox.push_all((0..20).map(|_| Item::Message(0)), &arrival(&peer, 1)).unwrap();
        }
        while poll(sending.as_mut(), &woken).is_ready() {
            sending = Box::pin(mailbox.push_wait(LOCAL, None));
        }
        assert!(mailbox.fill().len <= 44);

        match handle(&mailbox, &mut batch) {
            Some(message) => handled.push(message),
            None => assert!(poll(mailbox.take(&mut batch), &woken).is_ready()),
        }
    }

    let local = handled.iter().filter(|message| **message == LOCAL).count();
    assert!((450..=550).contains(&local), "{local}");
}
