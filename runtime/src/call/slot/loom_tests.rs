//! Model checks the reply slot with loom: the callee, the caller and a sweep of the timers each run on a thread.

use std::time::Duration;

use loom::future::block_on;
use loom::thread;

use super::*;
use crate::error::CallError;
use crate::node::timers::Deadline;
use crate::platform::Platform;
use crate::sync::bounded_model;

/// Runs a model. Spare slots hold loom's objects, which must not outlive an execution.
fn check(model: impl Fn() + Send + Sync + 'static) {
    bounded_model().check(move || {
        model();
        forget_spares();
    });
}

#[test]
fn two_calls_through_one_slot_each_get_their_own_answer() {
    check(|| {
        let mut callees = Vec::new();
        for number in [1, 2] {
            let (sender, receiver) = channel::<u8>(0);
            assert_eq!(receiver.stage == Stage::MayHoldTimeout, number == 2);
            callees.push(thread::spawn(move || sender.send(Ok(number))));
            assert!(matches!(block_on(receiver), Some(Ok(answer)) if answer == number));
        }
        callees.into_iter().for_each(|callee| callee.join().unwrap());
    });
}

#[test]
fn a_callee_that_drops_its_end_wakes_the_caller() {
    check(|| {
        let (sender, receiver) = channel::<u8>(0);
        let callee = thread::spawn(move || drop(sender));
        assert!(block_on(receiver).is_none());
        callee.join().unwrap();
    });
}

#[test]
fn a_caller_that_leaves_wakes_the_callee() {
    check(|| {
        let (mut sender, receiver) = channel::<u8>(0);
        let caller = thread::spawn(move || drop(receiver));
        block_on(std::future::poll_fn(|task| sender.poll_closed(task)));
        caller.join().unwrap();
    });
}

#[test]
fn a_slot_whose_caller_has_left_keeps_no_value_of_the_program() {
    check(|| {
        let alive = Arc::new(());
        let (sender, receiver) = channel::<Arc<()>>(7);
        let _listed = receiver.slot.clone();
        let (message, reply) = (Arc::clone(&alive), Arc::clone(&alive));
        let callee = thread::spawn(move || {
            sender.give_back(Box::new(message));
            sender.send(Ok(reply));
        });

        drop(receiver);
        callee.join().unwrap();
        assert_eq!(Arc::strong_count(&alive), 1);
    });
}

#[test]
fn a_caller_that_gets_an_error_finds_the_message_that_was_given_back() {
    check(|| {
        let (sender, mut receiver) = channel::<u8>(7);
        let callee = thread::spawn(move || {
            sender.give_back(Box::new("message"));
            sender.send(Err(CallError::NoProc.into()));
        });

        assert!(matches!(block_on(&mut receiver), Some(Err(_))));
        assert!(receiver.take_returned().is_some());
        callee.join().unwrap();
    });
}

#[test]
fn the_caller_learns_of_each_timer_that_a_sweep_has_set_for_it() {
    // Nothing runs on this runtime, so only the model sweeps.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let platform = runtime.block_on(async { Platform::current() });
    check(move || {
        let timers = Arc::new(Timers::new(platform.clone()));
        let (sender, mut receiver) = channel::<u8>(0);
        receiver.stage = Stage::MayHoldTimeout;
        let timeout = SlotTimeout::New { timeout: Duration::from_secs(5), note: None };
        assert!(receiver.hold_timeout(Waker::noop(), || Some((&*timers, timeout))));

        let swept = Arc::clone(&timers);
        let sweep = thread::spawn(move || swept.len());
        let callee = thread::spawn(move || sender.send(Ok(1)));
        assert!(matches!(block_on(&mut receiver), Some(Ok(1))));
        let held = receiver.take_timeout();

        callee.join().unwrap();
        assert_eq!(sweep.join().unwrap(), usize::from(held.is_some()));

        let mut deadline = Deadline::from_first_poll(Duration::from_secs(5));
        if let Some(held) = held {
            deadline.take_over(&timers, held, Waker::noop());
        }
        deadline.cancel(&timers);
        assert_eq!(timers.len(), 0);
    });
}
