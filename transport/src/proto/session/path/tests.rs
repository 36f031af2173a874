use std::time::Duration;

use starlings_runtime::DownReason;

use super::super::unread::UNREAD_BYTES_MIN;
use super::super::{Ending, Input, LaneProgress, Output, State};
use super::{Goal, PathEvent, PathOutput, PathRules, REDIAL_MAX, RESUME_PATIENCE_DEFAULT};
use crate::wire::{Pulse, SocketEnds};

const SECOND: Duration = Duration::from_secs(1);
const REFUSED: PathEvent = PathEvent::Refused { dialled_at: Duration::ZERO };

/// One end of a session, whose clock stands still unless a test advances it.
struct End {
    state: State,
    now: Duration,
    outputs: Vec<Output>,
}

impl End {
    fn new(patience: Duration, heartbeat_ms: u32, silent_ms: u32) -> Self {
        let rules = PathRules { is_dialler: true, patience, starts_on_detour: false };
        let pulse = Pulse { heartbeat_ms, silent_ms };
        let state = State::new(Duration::ZERO, 2, [pulse; 2]).with_paths(rules);
        Self { state, now: Duration::ZERO, outputs: Vec::new() }
    }

    fn after(events: impl IntoIterator<Item = PathEvent>) -> Self {
        let mut end = Self::new(RESUME_PATIENCE_DEFAULT, 1000, 5000);
        events.into_iter().for_each(|event| end.handle(Input::Path(event)));
        end
    }

    fn handle(&mut self, input: Input) {
        self.state.handle(self.now, input, &mut self.outputs);
    }

    fn is_closed(&self) -> bool {
        self.outputs.last() == Some(&Output::Closed(DownReason::Closed))
    }

    /// Hears a heartbeat after each interval, until the session ends or an hour has passed. Returns when it has ended.
    fn hear_reports(
        &mut self,
        interval: Duration,
        mut progress: impl FnMut(Duration) -> LaneProgress,
    ) -> Option<Duration> {
        while self.now < 3600 * SECOND {
            self.now += interval;
            self.handle(Input::Heard);
            let lanes = vec![outgoing(0, 0), progress(self.now)];
            self.handle(Input::Path(PathEvent::Reported { lanes, failing_path: None }));
            if self.is_closed() {
                return Some(self.now);
            }
        }
        None
    }
}

/// The sockets of a path with two lanes, as the dialler has them.
fn sockets(path: u16) -> Vec<SocketEnds> {
    let ends = |lane: u16| SocketEnds {
        local: ([10, 0, 0, 1], 50_000 + 2 * path + lane).into(),
        remote: ([10, 0, 0, 2], 4040).into(),
    };
    vec![ends(0), ends(1)]
}

fn own(path: u16) -> PathEvent {
    PathEvent::OwnSockets { path: path.into(), sockets: sockets(path) }
}

fn peers(sockets: Vec<SocketEnds>) -> PathEvent {
    PathEvent::PeersSockets(sockets.into_iter().map(SocketEnds::mirrored).collect())
}

fn direct(path: u16) -> PathEvent {
    peers(sockets(path))
}

fn closed(path: u32) -> PathEvent {
    PathEvent::Broke { path, ending: Ending::Closed }
}

fn reset(path: u32) -> PathEvent {
    PathEvent::Broke { path, ending: Ending::Failed }
}

fn completed(path: u32) -> PathEvent {
    PathEvent::Completed { path, is_detour: false }
}

fn outgoing(sent: u64, acknowledged: u64) -> LaneProgress {
    LaneProgress { received: 0, is_stuck: false, sent, is_full: false, acknowledged }
}

#[test]
fn three_signs_end_the_session_at_the_first_refusal() {
    let cases = [
        vec![own(0), direct(0), closed(0)],
        vec![direct(0), own(0), reset(0), closed(0), reset(0)],
        vec![own(0), direct(0), reset(0), REFUSED, closed(0)],
        vec![own(0), direct(0), reset(0), completed(1), own(1), own(0), direct(1), closed(1)],
    ];
    for events in cases {
        let mut end = End::after(events.clone());
        assert!(!end.state.has_peer_died(), "{events:?}");
        assert_eq!(end.state.search().unwrap().goal, Goal::ConfirmDeath, "{events:?}");
        end.handle(Input::Path(REFUSED));
        assert!(end.is_closed() && end.state.has_peer_died(), "{events:?}");
    }
}

#[test]
fn without_one_of_the_signs_a_refusal_shows_no_death() {
    let mut translated = sockets(0);
    translated[1].local.set_port(1);
    let cases = [
        ("a firewall resets", vec![own(0), direct(0), reset(0)]),
        ("a proxy has its own connections", vec![own(0), peers(sockets(7)), closed(0)]),
        ("a NAT changes one lane", vec![own(0), peers(translated), closed(0)]),
        ("the peer announces nothing", vec![own(0), closed(0)]),
        ("the pipe has no sockets", vec![closed(0)]),
        ("the peer has answered since", vec![own(0), direct(0), closed(0), PathEvent::Answered]),
        ("the peer never used the path", vec![own(0), direct(0), completed(1), own(1), closed(1)]),
        ("the new path has no sockets", vec![own(0), direct(0), completed(1), closed(1)]),
        (
            "an earlier path was closed",
            vec![closed(0), completed(1), own(1), direct(1), closed(0), reset(1)],
        ),
    ];
    for (case, events) in cases {
        let mut end = End::after(events);
        end.handle(Input::Path(REFUSED));
        assert!(!end.is_closed(), "{case}");
        assert_eq!(end.state.search().unwrap().goal, Goal::Resume, "{case}");

        end.now = REDIAL_MAX;
        end.handle(Input::Path(PathEvent::Refused { dialled_at: end.now }));
        assert!(end.is_closed() && !end.state.has_peer_died(), "{case}");
    }
}

#[test]
fn a_peer_that_answers_without_the_session_has_not_died() {
    let end = End::after([own(0), direct(0), closed(0), PathEvent::Gone, REFUSED]);
    assert!(end.is_closed() && !end.state.has_peer_died());
}

#[test]
fn raised_patience_is_not_cut_short_by_the_signs_of_a_death() {
    let mut end = End::new(SECOND, 1000, 5000);
    for event in [own(0), direct(0), closed(0), REFUSED] {
        end.handle(Input::Path(event));
    }
    assert!(!end.is_closed() && !end.state.has_peer_died());
}

#[test]
fn a_name_that_does_not_resolve_shortens_the_wait_only_after_a_close() {
    for (broke, ends_soon) in [(closed(0), true), (reset(0), false)] {
        let mut end = End::after([broke, PathEvent::Unresolved]);
        end.now = REDIAL_MAX;
        end.handle(Input::Elapsed);
        assert_eq!(end.is_closed(), ends_soon);
    }
}

// promise: session.unread: A peer that sends heartbeats, but leaves 1 MiB or a full connection unread for 60 s, or for the silent period if that is
// longer, is dropped.
#[test]
fn a_peer_that_reads_nothing_is_dropped_after_a_minute_or_the_silent_period() {
    for (heartbeat_ms, silent_ms, ends_after_s) in [(1000, 5000, 61), (10_000, 120_000, 130)] {
        let mut end = End::new(RESUME_PATIENCE_DEFAULT, heartbeat_ms, silent_ms);
        let interval = Duration::from_millis(heartbeat_ms.into());
        let ended_at = end.hear_reports(interval, |_| outgoing(UNREAD_BYTES_MIN, 0));
        assert_eq!(ended_at, Some(ends_after_s * SECOND));
        assert!(end.outputs.contains(&Output::Path(PathOutput::Unread { lane: 1 })));
    }
}

#[test]
fn a_peer_that_leaves_a_full_connection_unread_is_dropped_however_small_its_buffers() {
    let full = |_| LaneProgress { is_full: true, ..outgoing(8 << 10, 0) };
    assert_eq!(End::after([]).hear_reports(SECOND, full), Some(61 * SECOND));
}

// promise: node.blocked
#[test]
fn a_peer_that_reads_slowly_or_has_little_to_read_is_kept() {
    let slow = |now: Duration| outgoing(1 << 30, now.as_secs() / 59);
    assert_eq!(End::after([]).hear_reports(SECOND, slow), None);
    assert_eq!(End::after([]).hear_reports(SECOND, |_| outgoing(UNREAD_BYTES_MIN - 1, 0)), None);
}

#[test]
fn a_partition_does_not_count_as_time_in_which_the_peer_reads_nothing() {
    let mut end = End::new(RESUME_PATIENCE_DEFAULT, 1000, 100_000);
    end.now = 90 * SECOND;
    let ended_at = end.hear_reports(SECOND, |_| outgoing(UNREAD_BYTES_MIN, 0));
    assert_eq!(ended_at, Some(190 * SECOND));
}
