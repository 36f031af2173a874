//! No message to a keyed actor is lost silently or handled twice.

use starlings_conservation::{Address, Event, Pressure, parity, run_all_over_tcp, simulate};

const KEY: &[Address] = &[Address::Key];

// promise: message.full
#[test]
fn messages_are_conserved_at_a_full_mailbox() {
    simulate(KEY, Event::Nothing, &[Pressure::FullMailbox]);
}

// promise: message.order
// promise: call.retry
#[test]
fn messages_are_conserved_on_a_busy_connection() {
    simulate(KEY, Event::Nothing, &[Pressure::BusyConnection]);
}

// promise: ref.backlog
// promise: ref.dead
// promise: message.once
#[test]
fn messages_are_conserved_in_a_crash() {
    simulate(KEY, Event::Crash, Pressure::COMMON);
}

// promise: ref.order
#[test]
fn messages_are_conserved_while_restarts_fail() {
    simulate(KEY, Event::FailingRestart, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_while_a_restart_hangs() {
    simulate(KEY, Event::HangingRestart, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_in_a_long_outage() {
    simulate(KEY, Event::LongOutage, Pressure::COMMON);
}

// promise: keyed.idle
#[test]
fn messages_are_conserved_in_a_passivation() {
    simulate(KEY, Event::Passivation, Pressure::COMMON);
}

// promise: keyed.move
#[test]
fn messages_are_conserved_in_a_move() {
    simulate(KEY, Event::Move, Pressure::COMMON);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "real time"]
async fn messages_are_conserved_on_four_threads_over_tcp() {
    run_all_over_tcp(KEY).await;
}

#[test]
fn a_call_behind_a_crash_is_passed_on_from_every_node() {
    parity::check_call_behind_crash(KEY);
}

#[test]
fn a_call_behind_a_cast_is_passed_on_from_every_node() {
    parity::check_call_behind_cast(KEY);
}
