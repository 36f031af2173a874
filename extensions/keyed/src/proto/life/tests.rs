use std::collections::{BTreeMap, HashSet};

use starlings_runtime::internal::hosting::Need;
use starlings_runtime::internal::services::START_PAUSE;
use starlings_runtime::{Incarnation, SpawnError};

use super::*;

/// The handoff and the gate of an instance are its id. Callers and values are numbered.
type Key = Life<u64, u8, u64>;

const SECOND: Duration = Duration::from_secs(1);

fn node(name: &str) -> NodeInstance {
    NodeInstance { node: format!("{name}@test").parse().unwrap(), incarnation: Incarnation(1) }
}

/// A step in a model of one key, its host, its instances, and an earlier host.
#[derive(Debug, Clone, Copy)]
enum Step {
    Open,
    AwaitStart,
    GiveValue,
    GiveCasts,
    Keep,
    FillWindow,
    Admit,
    Succeed,
    /// The newest instance fails to start, even if it is waiting or was discarded.
    Fail,
    ExitYoung,
    ExitOld,
    Passivate,
    /// The shard drains, moves on, or comes back.
    Move,
    Note,
    LastNote,
    ToggleConnection,
    Elapse,
}

const STEPS: [Step; 17] = [
    Step::Open,
    Step::AwaitStart,
    Step::GiveValue,
    Step::GiveCasts,
    Step::Keep,
    Step::FillWindow,
    Step::Admit,
    Step::Succeed,
    Step::Fail,
    Step::ExitYoung,
    Step::ExitOld,
    Step::Passivate,
    Step::Move,
    Step::Note,
    Step::LastNote,
    Step::ToggleConnection,
    Step::Elapse,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Actor {
    Gated,
    Initializing,
    Running,
    /// Its failed start has yet to be reported.
    Discarded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Open,
    Draining,
    Closed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Value {
    number: u8,
    is_backlog: bool,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Model {
    key: Key,
    now: Duration,
    stage: Stage,
    is_kept: bool,
    is_window_free: bool,
    is_queued: bool,
    is_connected: bool,
    /// Until when the latest note is valid.
    noted_until: Duration,
    created: u64,
    actors: BTreeMap<u64, Actor>,
    /// The values of the instances that have not been collected.
    handoffs: BTreeMap<u64, Vec<Value>>,
    resting: Vec<Value>,
    /// The values that have followed the shard, or were reported as dead letters.
    gone: Vec<Value>,
    values: u8,
    unanswered: Vec<u8>,
}

impl Model {
    fn new() -> Self {
        Self {
            key: Key::NEW,
            now: Duration::ZERO,
            stage: Stage::Open,
            is_kept: false,
            is_window_free: true,
            is_queued: false,
            is_connected: true,
            noted_until: Duration::ZERO,
            created: 0,
            actors: BTreeMap::new(),
            handoffs: BTreeMap::new(),
            resting: Vec::new(),
            gone: Vec::new(),
            values: 0,
            unanswered: Vec::new(),
        }
    }

    fn step(&mut self, step: Step) {
        let is_open = self.stage == Stage::Open;
        match step {
            Step::Open if is_open => self.request(Need::Mailbox),
            Step::AwaitStart if is_open => self.request(Need::Started),
            Step::GiveValue if is_open => self.give_new(false),
            Step::GiveCasts if is_open => {
                self.give_new(true);
                self.report(Event::Prompted);
            }
            Step::Keep => {
                self.is_kept = true;
                self.report(Event::Prompted);
            }
            Step::FillWindow => self.is_window_free = false,
            Step::Admit => {
                self.is_window_free = true;
                if std::mem::take(&mut self.is_queued) {
                    self.report(Event::Admitted);
                }
            }
            Step::Succeed => {
                if let Some(id) = self.newest(|actor| actor == Actor::Initializing) {
                    self.actors.insert(id, Actor::Running);
                    let mut short = self.key.clone();
                    let is_short = short.try_mark_started(id, self.now);
                    assert!(is_short || short == self.key);
                    self.report(Event::Started { id, at: self.now });
                    assert!(!is_short || short == self.key, "the host's short path differs");
                }
            }
            Step::Fail => {
                let failure = Failure::new(&SpawnError::Timeout);
                self.end(|it| it != Actor::Running, End::FailedStart { failure, counts: true });
            }
            Step::ExitYoung | Step::ExitOld => {
                let is_young = matches!(step, Step::ExitYoung);
                self.end(|it| it == Actor::Running, End::Exit { was_used: !is_young, is_young });
            }
            Step::Passivate if self.key.active().is_some() => self.stop(),
            Step::Move => self.move_shard(),
            Step::Note if is_open => {
                self.noted_until = self.now + 5 * SECOND;
                let until = Some(self.noted_until);
                self.report(Event::Noted { on: node("earlier"), until, settling: Some(7) });
            }
            Step::LastNote if is_open => {
                self.noted_until = Duration::ZERO;
                self.report(Event::Noted { on: node("earlier"), until: None, settling: None });
            }
            Step::ToggleConnection => {
                self.is_connected = !self.is_connected;
                self.report(Event::Prompted);
            }
            Step::Elapse => self.elapse(),
            Step::Open
            | Step::AwaitStart
            | Step::GiveValue
            | Step::GiveCasts
            | Step::Passivate
            | Step::Note
            | Step::LastNote => {}
        }
    }

    fn newest(&self, matches: impl Fn(Actor) -> bool) -> Option<u64> {
        self.actors.iter().rfind(|(_, actor)| matches(**actor)).map(|(id, _)| *id)
    }

    fn end(&mut self, matches: impl Fn(Actor) -> bool, end: End) {
        if let Some(id) = self.newest(matches) {
            self.actors.remove(&id);
            self.report(Event::Ended { id, end });
        }
    }

    fn request(&mut self, need: Need) {
        let caller = self.unanswered.last().map_or(0, |last| last + 1);
        self.unanswered.push(caller);
        let is_short = self.key.is_vacant() && self.is_window_free && need == Need::Mailbox;
        self.report(Event::Requested(Request { caller, need }));
        if is_short {
            let instance = Instance { failures: 0, ..self.key.current().unwrap().clone() };
            assert!(self.key == Key::starting(instance), "the host's short path differs");
        }
        assert!(need == Need::Started || !self.unanswered.contains(&caller), "a cast has to wait");
    }

    fn stop(&mut self) {
        self.report(Event::StopRequested { patience: SECOND });
    }

    fn move_shard(&mut self) {
        match self.stage {
            Stage::Open => {
                self.stage = Stage::Draining;
                self.stop();
            }
            Stage::Draining => {
                self.stage = Stage::Closed;
                self.noted_until = Duration::ZERO;
                self.key.release();
                self.gone.append(&mut self.resting);
            }
            Stage::Closed => {
                self.stage = Stage::Open;
                self.report(Event::Prompted);
            }
        }
    }

    fn elapse(&mut self) {
        let Some(deadline) = self.key.deadline() else { return };
        self.now = deadline;
        self.report(Event::Elapsed(check()));
        assert!(self.key.deadline().is_none_or(|next| next > self.now), "the timer spins");
    }

    fn give_new(&mut self, is_backlog: bool) {
        self.values += 1;
        self.give(Value { number: self.values, is_backlog });
    }

    fn give(&mut self, value: Value) {
        match self.key.heir(value.is_backlog) {
            Some(id) => self.handoffs.get_mut(id).expect("the heir was collected").push(value),
            None => self.resting.push(value),
        }
    }

    fn has_backlog(&self) -> bool {
        self.resting.iter().any(|value| value.is_backlog)
    }

    fn report(&mut self, event: Event<u64, u8, u64>) {
        // To cover both cases, a stopping instance has settled for a caller that awaits the start, but not for others.
        let awaits_start = matches!(event, Event::Requested(Request { need: Need::Started, .. }));
        let mut cx = Context {
            now: self.now,
            is_open: self.stage == Stage::Open,
            is_kept: self.is_kept,
            has_backlog: self.has_backlog(),
            is_full: false,
            is_window_free: self.is_window_free,
            is_settling: !awaits_start,
            is_connected: self.is_connected,
            outbox: Vec::new(),
        };
        self.key.handle(event, &mut cx);
        for action in cx.outbox {
            self.perform(action);
        }
    }

    fn perform(&mut self, action: Action<u64, u8, u64>) {
        match action {
            Action::Answer(caller, answer) => {
                let place = self.unanswered.iter().position(|it| *it == caller);
                self.unanswered.remove(place.expect("a caller is answered twice"));
                assert!(answer.is_err() || self.stage == Stage::Open, "a closed shard gives a pid");
            }
            Action::Create { failures, must_wait, request } => {
                assert_eq!(self.stage, Stage::Open);
                self.created += 1;
                let id = self.created;
                self.handoffs.insert(id, std::mem::take(&mut self.resting));
                self.actors.insert(id, Actor::Gated);
                if !must_wait {
                    self.begin_init(id);
                }
                let pid = Some(AnyPid::unbound(node("host"), id));
                let instance = Instance { id, pid, handoff: id, failures };
                self.report(Event::Created { instance, gate: must_wait.then_some(id), request });
            }
            Action::Queue => self.is_queued = true,
            Action::Start { gate, .. } => self.begin_init(gate),
            Action::Discard(removed) => {
                let id = removed.gate.expect("only a waiting instance is discarded");
                assert_eq!(self.actors.insert(id, Actor::Discarded), Some(Actor::Gated));
                self.collect(&removed);
            }
            Action::Collect(removed) => {
                assert!(!self.actors.contains_key(&removed.instance.id), "collected too early");
                self.collect(&removed);
            }
            Action::Finish { failures, end } => self.report(Event::Finished { failures, end }),
            Action::DropBacklog(_) => {
                self.gone.extend(self.resting.extract_if(.., |value| value.is_backlog));
            }
            Action::RefuseAsFull(_) => panic!("the host has room"),
            Action::Drain { .. }
            | Action::Interrupt(_)
            | Action::KillStuck(_)
            | Action::Invalidate
            | Action::RenewNote => {}
        }
    }

    fn begin_init(&mut self, id: u64) {
        let is_active = |actor| matches!(actor, Actor::Initializing | Actor::Running);
        assert_eq!(self.newest(is_active), None, "two instances run on this node");
        assert!(self.noted_until <= self.now || !self.is_connected, "a late instance still runs");
        assert!(self.is_window_free, "the window is full");
        assert_eq!(self.actors.insert(id, Actor::Initializing), Some(Actor::Gated));
    }

    fn collect(&mut self, removed: &Removed<u64, u8, u64>) {
        for value in self.handoffs.remove(&removed.instance.handoff).expect("collected twice") {
            if removed.is_late { self.gone.push(value) } else { self.give(value) }
        }
    }

    /// Checks what holds after every step.
    fn check(&mut self) {
        let waiting = self.key.callers().cloned().unwrap_or_default();
        assert_eq!(waiting, self.unanswered, "a caller is forgotten");
        let all = self.handoffs.values().flatten().chain(&self.resting).chain(&self.gone);
        let mut numbers: Vec<_> = all.map(|value| value.number).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(1..=self.values), "a value is lost or doubled");
        let Census { current, stopping, .. } = self.key.census();
        assert_eq!(current + stopping, self.handoffs.len(), "an instance is forgotten");
        assert!(current == 0 || self.resting.is_empty(), "values rest beside an instance");
        assert!(self.stage != Stage::Closed || self.resting.is_empty(), "a value is left behind");
        assert_eq!(self.key.is_vacant(), self.key == Key::NEW);
    }

    /// Checks that the key comes to rest if its instances cooperate, without any further prompt.
    fn check_progress(mut self) {
        for _ in 0..4 {
            self.step(Step::Admit);
            self.step(Step::Succeed);
            if self.key.stopping().is_some() {
                self.step(Step::ExitOld);
            }
            self.step(Step::Elapse);
        }
        self.step(Step::Admit);
        self.step(Step::Succeed);
        assert_eq!(self.unanswered, [0; 0], "a caller waits for ever");
        let is_running = matches!(self.key.phase, Phase::Running { .. });
        let is_wanted = self.stage == Stage::Open && (self.is_kept || self.has_backlog());
        assert!(is_running || !is_wanted && self.key.is_vacant(), "the key is stuck");
    }

    /// Checks that a host which exits collects every instance.
    fn check_abandon(mut self) {
        while let Some(removed) = self.key.abandon() {
            let is_gated = self.actors[&removed.instance.id] == Actor::Gated;
            assert_eq!(removed.gate.is_some(), is_gated, "a gate is dropped before the kill");
            self.collect(&removed);
        }
        assert!(self.handoffs.is_empty());
    }
}

const fn check() -> Check {
    Check {
        shutdown: SECOND,
        patience: SECOND,
        must_end_since: None,
        may_kill: true,
        is_terminating: false,
        is_awaited: false,
    }
}

/// Prints the schedule if a check fails.
struct Schedule(Vec<Step>);

impl Drop for Schedule {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("schedule: {:?}", self.0);
        }
    }
}

/// Runs every schedule of `length` steps after `prefix`. Schedules that reach the same state are continued only once.
fn explore(prefix: &[Step], length: usize) {
    let mut first = Model::new();
    prefix.iter().for_each(|step| first.step(*step));
    let mut seen = HashSet::new();
    let mut frontier = vec![(first, prefix.to_vec())];
    for _ in 0..length {
        for (model, steps) in std::mem::take(&mut frontier) {
            for step in STEPS {
                let schedule = Schedule([&steps[..], &[step]].concat());
                let mut next = model.clone();
                next.step(step);
                if seen.insert(next.clone()) {
                    next.check();
                    next.clone().check_progress();
                    next.clone().check_abandon();
                    frontier.push((next, schedule.0.clone()));
                }
            }
        }
    }
}

/// Goal: in every order of events, at most one instance runs, each caller is answered once, each value is in one place, and
/// the key makes progress.
#[test]
fn every_order_of_events_keeps_the_invariants() {
    explore(&[], 5);
}

#[test]
#[ignore = "slow"]
fn every_order_of_events_keeps_the_invariants_in_long_runs() {
    explore(&[], if cfg!(starlings_long) { 7 } else { 6 });
}

/// Goal: the same for a key that begins with a stopping instance, and a caller that waits for the successor.
#[test]
fn every_order_of_events_during_a_succession_keeps_the_invariants() {
    explore_succession(4);
}

#[test]
#[ignore = "slow"]
fn every_order_of_events_during_a_succession_keeps_the_invariants_in_long_runs() {
    explore_succession(if cfg!(starlings_long) { 6 } else { 5 });
}

fn explore_succession(depth: usize) {
    explore(
        &[Step::GiveValue, Step::Open, Step::Succeed, Step::Passivate, Step::AwaitStart],
        depth,
    );
}

#[test]
fn casts_become_dead_letters_after_thirty_failed_starts() {
    let mut model = Model::new();
    model.step(Step::GiveCasts);
    for _ in 0..FAILURES_MAX {
        assert_eq!(model.gone, []);
        for step in [Step::Admit, Step::Fail, Step::Elapse] {
            model.step(step);
        }
    }
    assert_eq!((model.gone.len(), model.now), (1, FAILURES_MAX * START_PAUSE));
    assert!(model.key.is_vacant());
}

#[test]
fn a_stopping_instance_is_interrupted_once_and_killed_only_if_terminate_is_stuck() {
    let mut model = Model::new();
    for step in [Step::Open, Step::Succeed, Step::Passivate] {
        model.step(step);
    }
    let stopping = model.key.stopping_mut().unwrap();
    let mut next = |is_terminating| {
        stopping.check::<u8, u64>(stopping.check_at, &Check { is_terminating, ..check() })
    };
    assert!(matches!(next(false), Some(Action::Interrupt(_))));
    assert!(next(false).is_none() && next(true).is_none());
    assert!(matches!(next(true), Some(Action::KillStuck(_))));
}

/// Goal: a host can have a million keys.
#[test]
fn a_running_key_is_small() {
    assert!(size_of::<Life<Box<u64>, [u64; 16], [u64; 16]>>() <= 80);
}
