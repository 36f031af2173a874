//! No message is lost silently or handled twice, at any address of the core. `starlings-conservation` has the method.

use starlings_conservation::{Address, Event, Pressure, parity, run_all_over_tcp, simulate};

// promise: message.full
#[test]
fn messages_are_conserved_at_a_full_mailbox() {
    simulate(Address::CORE, Event::Nothing, &[Pressure::FullMailbox]);
}

#[test]
fn messages_are_conserved_beside_a_remote_producer() {
    simulate(Address::CORE, Event::Nothing, &[Pressure::RemoteProducer]);
}

// promise: message.order
// promise: call.retry
#[test]
fn messages_are_conserved_on_a_busy_connection() {
    simulate(Address::CORE, Event::Nothing, &[Pressure::BusyConnection]);
}

// promise: ref.backlog
// promise: ref.dead
// promise: message.once
#[test]
fn messages_are_conserved_in_a_crash() {
    simulate(Address::CORE, Event::Crash, Pressure::COMMON);
}

// promise: ref.order
#[test]
fn messages_are_conserved_while_restarts_fail() {
    simulate(Address::CORE, Event::FailingRestart, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_while_a_restart_hangs() {
    simulate(Address::CORE, Event::HangingRestart, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_in_a_long_outage() {
    simulate(Address::CORE, Event::LongOutage, Pressure::COMMON);
}

// promise: ref.dead
#[test]
fn messages_are_conserved_when_a_child_is_removed() {
    simulate(Address::CORE, Event::Removal, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_when_a_supervisor_gives_up() {
    simulate(Address::CORE, Event::GivingUp, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_in_a_passivation() {
    simulate(Address::CORE, Event::Passivation, Pressure::COMMON);
}

#[test]
fn messages_are_conserved_in_a_move() {
    simulate(Address::CORE, Event::Move, Pressure::COMMON);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "real time"]
async fn messages_are_conserved_on_four_threads_over_tcp() {
    run_all_over_tcp(Address::CORE).await;
}

#[test]
fn a_call_behind_a_crash_is_passed_on_from_every_node() {
    parity::check_call_behind_crash(Address::CORE);
}

#[test]
fn a_call_behind_a_dropped_cast_fails_from_every_node() {
    parity::check_call_behind_cast(Address::CORE);
}
