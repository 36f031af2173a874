//! One resident on three hosts, in every order of a small set of events.
//!
//! The model stands in for the roster's cache, for the elections, and for the driver. A state is a set of changes, one bit for
//! each. A host notices a fault at once, but gets the writes of the others in any order, and handles them at any later time.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use starlings_runtime::ExitReason;

use super::replica::{Entry, Replica, Slot};
use super::*;
use crate::proto::life::Ending;
use crate::proto::majority::Majority;
use crate::proto::side::Side;

const ID: &str = "m";
const HOSTS: [usize; 3] = [0, 1, 2];

type Changes = u16;
/// The states that leave with the shard.
type Values = (Label<'static>, Vec<Changes>);
type Outcome = Result<(), &'static str>;

const LOST_CHANGE: &str = "a confirmed change is lost";
const LOST_ONLY_CHANGE: &str = "the smaller side's change is lost, although the larger made none";
const LOST_RESIDENT: &str = "the resident is gone, although its highest instance has not finished";

/// Each number is a host.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// The instance changes its state, and a round writes the checkpoint.
    Change(usize),
    /// The connected hosts get all writes of this one, and its instance acknowledges its state.
    Confirm(usize),
    /// The second host gets all writes that the first has.
    Send(usize, usize),
    /// The host handles a change of the roster, and starts an instance if that is due.
    Refresh(usize),
    Crash(usize),
    Finish(usize),
    /// The same, but its `terminate` asks for its fate, as that of an instance which the host stops always does.
    FinishAndAsk(usize),
    ConfirmEnd(usize),
    Stop(usize),
    /// The id is started again.
    Reuse(usize),
    /// The first host hands the shard to the second. Before the quiet time after a fault is over, this counts as a fault.
    Move(usize, usize),
    Claim(usize),
    Kill(usize),
    CutOff(usize),
    Heal,
    /// The host learns that it has lost a conflict.
    Yield(usize),
    /// Everything that is on its way arrives, and all doubts end.
    Elapse,
}

#[derive(Debug, Clone, Default)]
struct Host {
    rules: ShardResidents,
    side: Side,
    majority: Majority,
    /// The latest fault of which its rules know.
    fault: Option<u64>,
    replica: Replica,
    is_dead: bool,
    is_listed: bool,
    /// The rank of its claim to the shard.
    claim: Option<Rank>,
    /// The owner and the rank of the last claim that it has seen.
    last_claim: (usize, Rank),
    instance: Option<Instance>,
    resting: Vec<Changes>,
}

#[derive(Debug, Clone)]
struct Instance {
    number: u64,
    origin: Origin,
    /// It is `None` until the first checkpoint.
    state: Option<Changes>,
    recording: Recording,
    is_current: bool,
    has_exited: bool,
    /// Set while its exit waits for the other hosts, with the run that has finished.
    pending_end: Option<Option<Run>>,
}

#[derive(Debug, Clone, Default)]
struct Model {
    hosts: [Host; 3],
    now: Duration,
    faults_left: u8,
    cut_off: Option<usize>,
    /// The smaller side, until the conflicts after the partition are settled.
    absent: Option<usize>,
    is_quiet: bool,
    writes: u32,
    instances: u64,
    changes: u32,
    run: Run,
    /// What the larger side has acknowledged in this run.
    confirmed: Changes,
    /// What the smaller side has acknowledged.
    confirmed_apart: Changes,
    /// Whether the latest change has not been confirmed by all hosts.
    has_unshared_change: bool,
    /// Whether the larger side has a change that the smaller one may lack.
    has_larger_side_changed: bool,
    of_earlier_runs: Changes,
    is_stopped: bool,
    highest_instance: Rank,
    /// The rank to which the smaller side's instance has risen, unless it has finished since.
    highest_apart: Rank,
    highest_finish: Rank,
    /// Whether the larger side has confirmed a finish.
    is_finish_final: bool,
    /// Whether the shard has moved without a state, so that nothing shows which rank the resident has reached.
    is_forgotten: bool,
    /// The runs of which an instance was told that they end.
    told_of_end: Vec<Run>,
    violation: Option<&'static str>,
}

fn node(host: usize) -> NodeInstance {
    NodeInstance { node: format!("h{host}@test").parse().unwrap(), incarnation: Incarnation(1) }
}

fn encoded(state: Changes) -> Encoded {
    Encoded { form: 0, bytes: state.to_le_bytes().to_vec().into() }
}

fn decoded(state: &Encoded) -> Changes {
    Changes::from_le_bytes([state.bytes[0], state.bytes[1]])
}

fn steps() -> Vec<Step> {
    use Step::*;
    let mut steps = vec![Heal, Elapse];
    for host in HOSTS {
        let own = [Change, Confirm, Refresh, Crash, Finish, FinishAndAsk, ConfirmEnd, Stop, Reuse];
        steps.extend(own.into_iter().chain([Claim, Kill, CutOff, Yield]).map(|step| step(host)));
        for other in HOSTS.into_iter().filter(|other| *other != host) {
            steps.extend([Send(host, other), Move(host, other)]);
        }
    }
    steps
}

/// The steps.
impl Model {
    /// The first host runs the resident.
    fn new(faults: u8) -> Self {
        let mut model = Self { faults_left: faults, is_quiet: true, ..Self::default() };
        model.hosts[0].last_claim = (0, 10);
        model.claim(0, None);
        model.start_run(0);
        model
    }

    fn allows(&self, step: Step) -> bool {
        let instance = |host: usize| self.hosts[host].instance.as_ref();
        let is_alive = |host: usize| !self.hosts[host].is_dead;
        let is_owner = |host: usize| self.hosts[host].claim.is_some();
        let has_rival = |host: usize| self.peers(host).any(is_owner);
        let is_ending = |host| instance(host).is_some_and(|own| own.pending_end.is_some());
        let is_running = |host| instance(host).is_some() && !is_ending(host);
        match step {
            Step::Change(host)
            | Step::Confirm(host)
            | Step::Crash(host)
            | Step::Finish(host)
            | Step::FinishAndAsk(host) => is_running(host),
            Step::Send(from, to) => self.peers(from).any(|peer| peer == to),
            Step::Refresh(host) => is_alive(host),
            Step::ConfirmEnd(host) => is_ending(host),
            Step::Stop(host) => is_owner(host) && !self.is_stopped,
            Step::Reuse(host) => is_owner(host) && self.is_stopped && self.absent.is_none(),
            Step::Move(from, to) => {
                let may_move = self.is_quiet || self.faults_left > 0;
                let is_free = is_owner(from) && !is_ending(from) && !has_rival(from);
                may_move && is_free && self.allows(Step::Send(from, to))
            }
            Step::Claim(host) => is_alive(host) && !is_owner(host) && !has_rival(host),
            Step::Kill(host) => is_alive(host) && self.faults_left > 0,
            Step::CutOff(host) => {
                self.absent.is_none() && self.peers(host).count() == 2 && self.faults_left > 0
            }
            Step::Heal => self.cut_off.is_some(),
            Step::Yield(host) => is_owner(host) && self.winner_over(host).is_some(),
            Step::Elapse => true,
        }
    }

    fn step(&mut self, step: Step) {
        assert!(self.allows(step), "{step:?} is not possible");
        match step {
            Step::Change(host) => self.change(host),
            Step::Confirm(host) => self.confirm(host),
            Step::Send(from, to) => self.send(from, to),
            Step::Refresh(host) => self.apply(host, ShardResidents::refresh),
            Step::Crash(host) => self.exit(host, ExitReason::Killed),
            Step::Finish(host) => self.exit(host, ExitReason::Normal),
            Step::FinishAndAsk(host) => {
                self.ask_fate(host, true);
                self.exit(host, ExitReason::Normal);
            }
            Step::ConfirmEnd(host) => self.confirm_end(host),
            Step::Stop(host) => self.stop_run(host),
            Step::Reuse(host) => self.start_run(host),
            Step::Move(from, to) => {
                self.faults_left -= u8::from(!self.is_quiet);
                let values = self.release(from, false);
                self.is_forgotten |= values.as_ref().is_none_or(|(_, states)| states.is_empty());
                self.claim(to, values);
            }
            Step::Claim(host) => self.claim(host, None),
            Step::Kill(host) => {
                self.lose(host);
                self.highest_apart = 0;
                self.hosts[host] = Host { is_dead: true, ..Host::default() };
            }
            Step::CutOff(host) => {
                self.lose(host);
                (self.cut_off, self.absent) = (Some(host), Some(host));
                self.has_larger_side_changed =
                    self.has_unshared_change && self.hosts[host].claim.is_none();
            }
            Step::Heal => self.heal(),
            Step::Yield(host) => self.give_up(host),
            Step::Elapse => self.elapse(),
        }
    }

    fn change(&mut self, host: usize) {
        let instance = self.hosts[host].instance.as_mut().unwrap();
        let state = instance.state.unwrap_or(0) | 1 << self.changes;
        self.changes += 1;
        instance.state = Some(state);
        instance.recording.record(encoded(state));
        self.has_unshared_change = true;
        self.has_larger_side_changed |= self.absent.is_some_and(|absent| absent != host);
        self.apply(host, |rules, view| rules.on_lead(view, Lead::Changes));
        self.write(host, |own, _| own.take_queued());
    }

    fn confirm(&mut self, host: usize) {
        self.send_to_all(host);
        let Instance { origin, state, recording, .. } = self.hosts[host].instance.clone().unwrap();
        let counts = self.hosts[host].replica.with_checkpoints(|stored| recording.counts(&stored));
        if self.side_of(host).fault(self.now).is_none() {
            self.hosts[host].instance.as_mut().unwrap().recording.on_shared();
            self.has_unshared_change = false;
        }
        if counts && origin.run == self.run {
            let is_apart = self.absent == Some(host);
            *(if is_apart { &mut self.confirmed_apart } else { &mut self.confirmed }) |=
                state.unwrap_or(0);
        }
    }

    fn exit(&mut self, host: usize, reason: ExitReason) {
        if reason.is_normal() {
            self.begin_finish(host);
        }
        let Instance { number, origin, .. } = *self.hosts[host].instance.as_ref().unwrap();
        self.hosts[host].instance.as_mut().unwrap().has_exited = true;
        if reason.is_normal() && origin.run == self.run {
            self.highest_finish = self.highest_finish.max(origin.rank);
        }
        let end = End::Exit { was_used: true, is_young: false };
        let ending = Ending { reason: Some(reason), end, has_worked: true, was_passivated: false };
        self.apply(host, |rules, view| rules.on_exit(view, number, ending));
    }

    /// A finish on the smaller side gives up what the instance has gained there.
    fn begin_finish(&mut self, host: usize) {
        let number = self.hosts[host].instance.as_ref().unwrap().number;
        self.apply(host, |rules, view| rules.on_finishing(view, number, 0));
        let Host { rules, instance, .. } = &mut self.hosts[host];
        instance.as_mut().unwrap().origin = rules.tenures[&number].origin.unwrap();
        if self.absent == Some(host) {
            (self.confirmed_apart, self.highest_apart) = (0, 0);
        }
    }

    /// The connected hosts have the finish of a run.
    fn decide_finish(&mut self, host: usize, run: Run) {
        let side = self.side_of(host);
        if side.is_contested(self.now) || self.hosts[host].replica.record().finish.is_none() {
            return;
        }
        self.is_finish_final |= run == self.run;
        if side.fault(self.now).is_some() {
            self.apply(host, |_, view| ShardResidents::on_finish_decided(view, run));
        }
    }

    fn ask_fate(&mut self, host: usize, is_finishing: bool) {
        if is_finishing {
            self.begin_finish(host);
        }
        let Instance { number, origin, .. } = *self.hosts[host].instance.as_ref().unwrap();
        let mut departure = Departure {
            instance: number,
            is_finishing,
            has_lost_conflict: false,
            has_other_hosts: self.peers(host).count() > 0,
            has_lost_hosts: self.hosts[host].side.has_lost_hosts(self.now),
            is_node_leaving: false,
            is_confirmed: None,
        };
        let verdict = self.decide(host, |rules, view| rules.on_fate_asked(view, departure));
        let FateVerdict::Confirm { finish } = verdict else { return };
        if let Some(origin) = finish {
            self.put(host, Entry::Finish(origin));
        }
        self.send_to_all(host);

        departure.is_confirmed = Some(true);
        let verdict = self.decide(host, |rules, view| rules.on_fate_asked(view, departure));
        if verdict == FateVerdict::Answer(ResidentFate::Ends) {
            self.check(
                !self.told_of_end.contains(&origin.run),
                "two instances are told of one end",
            );
            self.told_of_end.push(origin.run);
            self.decide_finish(host, origin.run);
        }
    }

    fn confirm_end(&mut self, host: usize) {
        self.send_to_all(host);
        let instance = self.hosts[host].instance.as_ref().unwrap();
        let (number, finished) = (instance.number, instance.pending_end.unwrap());
        if let Some(run) = finished {
            self.decide_finish(host, run);
        }
        self.apply(host, |_, view| ShardResidents::on_end_confirmed(view, number, finished));
    }

    fn start_run(&mut self, host: usize) {
        self.run += 1;
        let StartVerdict::New(start) = self.record(host).judge_start(self.run, 1, false) else {
            panic!("the id is not free");
        };
        (self.is_stopped, self.confirmed, self.confirmed_apart) = (false, 0, 0);
        (self.highest_instance, self.highest_apart, self.highest_finish) = (0, 0, 0);
        (self.is_finish_final, self.has_unshared_change) = (false, false);
        self.of_earlier_runs = (1 << self.changes) - 1;

        self.put(host, Entry::Start(start));
        self.hosts[host].is_listed = true;
        self.apply(host, ShardResidents::refresh);
        self.send_to_all(host);
    }

    fn stop_run(&mut self, host: usize) {
        let StopVerdict::New(stop) = self.record(host).judge_stop(self.run, 1) else {
            panic!("a new request counts as a repeated one");
        };
        self.is_stopped = true;

        if stop.has_found {
            self.decide(host, ShardResidents::on_stopped);
        }
        self.put(host, Entry::Stop(stop));
        self.perform(host, Action::Remove);
        self.apply(host, ShardResidents::refresh);
        self.send_to_all(host);
    }

    fn lose(&mut self, lost: usize) {
        self.faults_left -= 1;
        self.is_quiet = false;
        let peers: Vec<usize> = self.peers(lost).collect();
        // The ranks that rise now must not reach the other side.
        let cut_off = self.cut_off.replace(lost);
        for (index, peer) in peers.iter().enumerate() {
            self.note_loss(*peer, lost, &peers);
            self.note_loss(lost, *peer, &[&[lost], &peers[index + 1..]].concat());
        }
        self.cut_off = cut_off;
    }

    fn note_loss(&mut self, host: usize, lost: usize, present: &[usize]) {
        let own = &mut self.hosts[host];
        let begins_fault = own.side.begin_fault(self.now);
        own.side.on_lost(self.now, present.len());
        let names: Vec<_> = present.iter().map(|one| node(*one).node).collect();
        own.majority.on_lost(self.now, &node(lost).node, &Vec::from_iter(&names));
        if !begins_fault {
            return;
        }

        own.fault = own.side.fault(self.now);
        let Some(rank) = own.claim else { return };
        let is_ahead = own.instance.as_ref().is_some_and(|own| own.recording.is_ahead());
        let lead = if is_ahead { Lead::Changes } else { Lead::Nothing };
        if !own.rules.on_fault(rank, Lead::Changes).is_empty() {
            self.apply(host, |rules, view| rules.on_rival_possible(view, 0, lead));
        }
    }

    fn note_return(&mut self, host: usize, returning: usize, present: &[usize]) {
        let own = &mut self.hosts[host];
        own.side.on_joined(self.now, present.len());
        let names: Vec<_> = present.iter().map(|one| node(*one).node).collect();
        own.majority.on_joined(self.now, &node(returning).node, &Vec::from_iter(&names));
    }

    fn side_of(&self, host: usize) -> Side {
        self.hosts[host].side
    }

    fn heal(&mut self) {
        let returning = self.cut_off.take().unwrap();
        self.is_quiet = false;
        let peers: Vec<usize> = self.peers(returning).collect();
        for (index, peer) in peers.iter().enumerate() {
            self.note_return(*peer, returning, &[&[returning], &peers[..]].concat());
            self.note_return(returning, *peer, &[&[returning], &peers[..=index]].concat());
        }
        self.hosts.iter_mut().for_each(|host| host.rules.on_node_connected());
    }

    fn elapse(&mut self) {
        self.settle();
        self.now += LEFTOVERS_WAIT;
        (self.is_quiet, self.absent) = (true, self.cut_off);
        for host in HOSTS {
            let own = &self.hosts[host];
            if own.claim.is_some() && !own.rules.old_leftovers(self.now).is_empty() {
                self.apply(host, ShardResidents::on_leftovers_due);
            }
        }
        self.settle();
    }

    /// Takes the steps that need no client and no fault, until nothing changes.
    fn settle(&mut self) {
        loop {
            let before = self.progress();
            for host in HOSTS {
                for step in [Step::Yield, Step::Claim, Step::ConfirmEnd, Step::Refresh] {
                    if self.allows(step(host)) {
                        self.step(step(host));
                    }
                }
                self.send_to_all(host);
            }
            if self.progress() == before {
                return;
            }
        }
    }

    fn progress(&self) -> impl PartialEq + use<> {
        self.hosts.each_ref().map(|host| {
            let instance = host.instance.as_ref().map(|own| (own.number, own.pending_end));
            (host.claim, instance, host.replica.clone())
        })
    }
}

/// The network and the shard.
impl Model {
    fn peers(&self, host: usize) -> impl Iterator<Item = usize> + use<> {
        let is_up = HOSTS.map(|one| !self.hosts[one].is_dead && self.cut_off != Some(one));
        HOSTS.into_iter().filter(move |peer| *peer != host && is_up[host] && is_up[*peer])
    }

    fn send(&mut self, from: usize, to: usize) {
        let replica = self.hosts[from].replica.clone();
        self.hosts[to].replica.merge(&replica);
    }

    fn send_to_all(&mut self, host: usize) {
        self.peers(host).for_each(|peer| self.send(host, peer));
    }

    fn put(&mut self, host: usize, entry: Entry) {
        self.writes += 1;
        self.hosts[host].replica.put(self.writes, entry);
    }

    fn winner_over(&self, host: usize) -> Option<usize> {
        let order = |one: usize| (self.hosts[one].claim, one);
        self.peers(host).find(|peer| order(*peer) > order(host))
    }

    fn claim(&mut self, host: usize, values: Option<Values>) {
        let (last_owner, mut last) = self.hosts[host].last_claim;
        let own = &self.hosts[host];
        let run = own.replica.record().run();
        let missed = own.replica.with_checkpoints(|stored| stored.highest_claim(run?));
        let mut rank = own.side.rank_of_claim(self.now, last, false);
        if let Some(missed) = missed
            && own.side.must_give_way(self.now, rank, missed.rank)
        {
            last = last.max(missed.rank);
            rank = own.side.rank_of_claim(self.now, last, false);
        }

        for one in self.peers(host).chain([host]) {
            self.hosts[one].last_claim = (host, rank);
        }
        self.hosts[host].claim = Some(rank);
        let has_lost_owner = last_owner != host && self.peers(host).all(|peer| peer != last_owner);
        let has_moved_apart = !has_lost_owner && self.side_of(host).is_smaller(self.now);
        let lead_max = if has_moved_apart { Lead::Nothing } else { Lead::Changes };
        self.hosts[host].rules.on_opening(self.now, rank, lead_max, Vec::new());
        self.unpack(host, values, None);
        self.hosts[host].rules.on_opened();
        if has_lost_owner {
            self.apply(host, |rules, view| rules.adopt(view, &node(last_owner)));
        }
    }

    fn release(&mut self, host: usize, has_lost: bool) -> Option<Values> {
        while self.allows(Step::ConfirmEnd(host)) {
            self.confirm_end(host);
        }
        self.hosts[host].claim = None;
        self.collect(host, has_lost);

        let own = &mut self.hosts[host];
        let label = own.rules.label(ID);
        own.rules.release(&mut []);
        label.zip(Some(std::mem::take(&mut own.resting)))
    }

    fn give_up(&mut self, loser: usize) {
        let winner = self.winner_over(loser).unwrap();
        let rules = &self.hosts[loser].rules;
        let rank = rules.held_run(ID).map(|run| rules.rank_of(ID, run));
        let values = self.release(loser, true);
        self.hosts[loser].last_claim = self.hosts[winner].last_claim;
        self.unpack(winner, values, rank);
    }

    /// `loser` is the rank in the last note, if the values come from the loser of a conflict.
    fn unpack(&mut self, host: usize, values: Option<Values>, loser: Option<Rank>) {
        let Some((label @ Label { run, .. }, values)) = values else { return };
        if let Some(rank) = loser {
            self.apply(host, |rules, view| rules.on_rival(view, Origin { run, rank }));
            self.give_newer_checkpoint(host, Origin { run, rank });
        }
        for value in values {
            if !self.decide(host, |rules, view| rules.on_value(view, label, &encoded(value))) {
                continue;
            }
            let own = &mut self.hosts[host];
            let is_empty = own.instance.as_ref().is_none_or(|own| own.recording.is_empty());
            if own.rules.end_stand_in(ID, is_empty, |_| true) {
                self.perform(host, Action::Stop);
            }
            self.give(host, value);
        }
        if loser.is_some() {
            self.apply(host, |rules, view| rules.on_last_note(view, run));
        }
    }
}

/// The driver.
impl Model {
    fn record(&self, host: usize) -> Record {
        self.hosts[host].rules.judge(ID, self.hosts[host].replica.record())
    }

    fn decide<T>(
        &mut self,
        host: usize,
        rule: impl FnOnce(&mut ShardResidents, &View<'_>) -> T,
    ) -> T {
        let Host { rules, side, majority, fault, replica, is_listed, claim, instance, .. } =
            &mut self.hosts[host];
        replica.with_checkpoints(|checkpoints| {
            let view = View {
                wall_ns: 0,
                id: ID,
                now: self.now,
                record: replica.record(),
                checkpoints,
                current: instance.as_ref().filter(|own| own.is_current).map(|own| own.number),
                is_open: claim.is_some(),
                is_listed: *is_listed,
                is_retiring: false,
                is_sure: side.is_sure(self.now),
                is_smaller: side.is_smaller(self.now),
                is_contested: side.is_contested(self.now),
                is_in_fault: fault.is_some() && side.fault(self.now) == *fault,
                standing: majority.standing(self.now),
                claim_rank: claim.unwrap_or(0),
            };
            rule(rules, &view)
        })
    }

    fn apply(
        &mut self,
        host: usize,
        event: impl FnOnce(&mut ShardResidents, &View<'_>) -> Vec<Action>,
    ) {
        for action in self.decide(host, event) {
            self.perform(host, action);
        }
    }

    fn perform(&mut self, host: usize, action: Action) {
        let own = &mut self.hosts[host];
        match action {
            Action::WriteFinish(origin) => self.put(host, Entry::Finish(origin)),
            Action::RemoveFinish => own.replica.remove(|slot| slot == Slot::Finish),
            Action::Remove => own.replica.remove(|slot| slot != Slot::Stop),
            Action::Prevail => self.replace(host),
            Action::Restore => self.write(host, |own, stored| own.differing(stored)),
            Action::GiveWay(missed) => {
                if own.side.must_give_way(self.now, own.claim.unwrap(), missed.rank) {
                    own.last_claim.1 = own.last_claim.1.max(missed.rank);
                    self.release(host, true);
                }
            }
            Action::RankClaim(rank) => {
                own.claim = own.claim.and(Some(rank));
                for one in self.peers(host).chain([host]) {
                    if self.hosts[one].last_claim.0 == host {
                        self.hosts[one].last_claim.1 = rank;
                    }
                }
            }
            Action::RankCheckpoint(rank) => {
                let Some(instance) = own.instance.as_mut().filter(|own| own.is_current) else {
                    return;
                };
                instance.origin.rank = rank;
                instance.recording.set_rank(rank);
                let origin = instance.origin;
                if own.replica.with_checkpoints(|stored| stored.outranking(origin).is_none()) {
                    self.replace(host);
                }
                if origin.run == self.run {
                    let is_apart = self.absent == Some(host) || self.cut_off == Some(host);
                    let highest =
                        if is_apart { &mut self.highest_apart } else { &mut self.highest_instance };
                    *highest = rank.max(*highest);
                }
            }
            Action::SetListed(is_listed) => own.is_listed = is_listed,
            Action::Stop => {
                let Some(instance) = &mut own.instance else { return };
                if std::mem::take(&mut instance.is_current) && !instance.has_exited {
                    self.ask_fate(host, false);
                    self.exit(host, ExitReason::Shutdown);
                }
            }
            Action::Forget => {
                own.rules.forget(ID);
                own.resting.clear();
            }
            Action::Prompt if own.instance.is_none() && own.claim.is_some() => self.start(host),
            Action::Refresh => self.apply(host, ShardResidents::refresh),
            Action::ConfirmEnd { finished, .. } => {
                own.instance.as_mut().unwrap().pending_end = Some(finished);
            }
            Action::Ended { .. } => self.collect(host, false),
            Action::Prompt
            | Action::AwaitRival
            | Action::Count { .. }
            | Action::ReportShutdown
            | Action::ReportSeries(_)
            | Action::ReportFailedStart(_) => {}
        }
    }

    fn start(&mut self, host: usize) {
        let Some(run) = self.record(host).run() else { return };
        self.instances += 1;
        let number = self.instances;
        let own = &mut self.hosts[host];
        let origin = Origin { run, rank: own.rules.rank_of(ID, run) };
        if own.rules.on_created(ID, number, Some(origin)) {
            own.resting.clear();
        }

        let inherited = std::mem::take(&mut own.resting).first().copied().map(encoded);
        let check = Some(|_: &Encoded| Ok(()));
        let begun =
            self.decide(host, |rules, view| rules.on_init(view, number, inherited.clone(), check));
        let beginning = begun.unwrap().unwrap();
        assert_eq!(inherited.or(beginning.start_from), beginning.first_checkpoint);

        let state = beginning.first_checkpoint.as_ref().map(decoded);
        let recording = Recording::new(origin, beginning.first_checkpoint, beginning.is_ahead);
        self.hosts[host].instance = Some(Instance {
            number,
            origin,
            state,
            recording,
            is_current: true,
            has_exited: false,
            pending_end: None,
        });
        if state.is_some() {
            self.perform(host, Action::Restore);
            self.replace(host);
        }

        if run == self.run {
            let is_apart = self.absent == Some(host);
            let highest =
                if is_apart { &mut self.highest_apart } else { &mut self.highest_instance };
            *highest = origin.rank.max(*highest);
            let state = state.unwrap_or(0);
            self.check(state & self.of_earlier_runs == 0, "a state has reached another run");
            self.check(self.absent == Some(host) || self.has_confirmed(state), LOST_CHANGE);
        }
        if beginning.is_ahead {
            self.apply(host, |rules, view| rules.on_lead(view, Lead::Changes));
        }
    }

    fn collect(&mut self, host: usize, has_lost: bool) {
        let own = &mut self.hosts[host];
        let Some(Instance { number, origin, state, recording, .. }) = own.instance.take() else {
            return;
        };
        let has_run_ended = own.rules.has_run_ended(ID, number, own.replica.record());
        assert_eq!(own.rules.on_collected(number), Some(origin));
        if has_run_ended {
            return own.replica.remove(|slot| slot == Slot::Checkpoint(recording.origin().rank));
        }

        if recording.is_ahead() {
            own.rules.on_left_ahead(ID);
        }
        if !has_lost {
            self.give_newer_checkpoint(host, origin);
        }
        self.hosts[host].resting.extend(state);
    }

    fn give_newer_checkpoint(&mut self, host: usize, of: Origin) {
        if let Some(state) = self.decide(host, |rules, view| rules.newer_checkpoint(view, of)) {
            self.give(host, decoded(&state));
        }
    }

    /// A running instance gets the state as an event, and ignores it.
    fn give(&mut self, host: usize, state: Changes) {
        let own = &mut self.hosts[host];
        if own.instance.as_ref().is_none_or(|instance| !instance.is_current) {
            own.resting.push(state);
        }
    }

    fn write(
        &mut self,
        host: usize,
        choose: impl FnOnce(&mut Recording, &Checkpoints<'_>) -> Option<Encoded>,
    ) {
        let Host { replica, instance: Some(own), .. } = &mut self.hosts[host] else { return };
        if let Some(state) = replica.with_checkpoints(|stored| choose(&mut own.recording, &stored))
        {
            own.recording.on_written(true);
            let entry = Stored::encode(own.origin.run, &node(host), &state);
            let rank = own.origin.rank;
            self.put(host, Entry::Checkpoint(rank, entry));
        }
    }

    fn replace(&mut self, host: usize) {
        self.write(host, |own, stored| own.missing(stored));
        let Host { replica, instance: Some(own), .. } = &mut self.hosts[host] else { return };
        for rank in replica.with_checkpoints(|stored| own.recording.replaced(&stored)) {
            replica.remove(|slot| slot == Slot::Checkpoint(rank));
        }
    }
}

/// The checks.
impl Model {
    fn check(&mut self, holds: bool, violation: &'static str) {
        if !holds {
            self.violation.get_or_insert(violation);
        }
    }

    const fn has_confirmed(&self, state: Changes) -> bool {
        self.is_stopped || state & self.confirmed == self.confirmed
    }

    /// Heals the network, waits, and checks that the highest state has won.
    fn outcome(mut self) -> Outcome {
        if self.allows(Step::Heal) {
            self.heal();
        }
        self.elapse();

        let highest = self.highest_instance.max(self.highest_apart);
        let has_finished = self.highest_finish > 0 && self.highest_finish >= highest;
        let is_over = self.is_stopped || has_finished || self.is_finish_final;
        let running: Vec<Instance> =
            self.hosts.iter().filter_map(|host| host.instance.clone()).collect();
        let replica = self.hosts.iter().find(|host| !host.is_dead).unwrap().replica.clone();
        match &running[..] {
            [] => {
                let may_be_over = is_over || (self.is_forgotten && self.highest_finish > 0);
                self.check(may_be_over, LOST_RESIDENT);
                let is_clean = replica.slots().iter().all(|slot| *slot == Slot::Stop);
                self.check(is_clean, "the roster keeps something of a run that is over");
            }
            [Instance { origin, state, .. }] => {
                let is_told = self.told_of_end.contains(&origin.run);
                self.check(!is_over && !is_told, "the resident runs after its end");
                self.check(self.has_confirmed(state.unwrap_or(0)), LOST_CHANGE);
                let is_kept = state.unwrap_or(0) & self.confirmed_apart == self.confirmed_apart;
                self.check(is_kept || self.has_larger_side_changed, LOST_ONLY_CHANGE);
                let stored: Vec<_> = replica.with_checkpoints(|stored| {
                    stored.of_run(origin.run).map(|one| (one.origin, one.state())).collect()
                });
                let own = Vec::from_iter(state.map(|state| (*origin, Some(encoded(state)))));
                self.check(stored == own, "the instance's checkpoint is not the only one");
            }
            _ => self.check(false, "the resident runs twice"),
        }
        self.violation.map_or(Ok(()), Err)
    }

    /// The text lacks the bytes of a recording's state, but has them as the state of its instance.
    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        format!("{self:?}").hash(&mut hasher);
        hasher.finish()
    }
}

fn after(schedule: &[Step], faults: u8) -> Model {
    let mut model = Model::new(faults);
    schedule.iter().for_each(|step| model.step(*step));
    model
}

/// Runs every schedule of `length` steps after `prefix`, with at most one fault in all. Schedules that reach the same state
/// are continued only once.
fn explore(prefix: &[Step], length: usize) {
    let (steps, mut seen) = (steps(), BTreeSet::new());
    let mut frontier = vec![(after(prefix, 1), prefix.to_vec())];
    for _ in 0..length {
        for (model, schedule) in std::mem::take(&mut frontier) {
            for step in steps.iter().filter(|step| model.allows(**step)) {
                let mut next = model.clone();
                next.step(*step);
                if seen.insert(next.fingerprint()) {
                    let schedule = [&schedule[..], &[*step]].concat();
                    assert_eq!(next.clone().outcome(), Ok(()), "after {schedule:?}");
                    frontier.push((next, schedule));
                }
            }
        }
    }
}

/// The owner is cut off after it has confirmed a change, and the larger side runs the resident too.
const OWNER_CUT_OFF: &[Step] =
    &[Step::Change(0), Step::Confirm(0), Step::CutOff(0), Step::Claim(1), Step::Refresh(1)];

/// The same, but the owner is on the larger side.
const STANDBY_CUT_OFF: &[Step] =
    &[Step::Change(0), Step::Confirm(0), Step::CutOff(1), Step::Claim(1), Step::Refresh(1)];

/// The owner is cut off before its first checkpoint, so that the larger side runs a stand-in.
const STAND_IN: &[Step] = &[Step::CutOff(0), Step::Claim(1), Step::Refresh(1), Step::Change(0)];

fn explore_all(length: usize) {
    for prefix in [&[Step::Change(0)], OWNER_CUT_OFF, STANDBY_CUT_OFF, STAND_IN] {
        explore(prefix, length);
    }
}

/// Goal: with one fault, no confirmed change is lost unless both sides have made one, and no state reaches another run. In the end the resident runs once, or
/// not at all if it was stopped or its highest instance has finished, and the roster holds nothing else.
#[test]
#[ignore = "very slow"]
fn in_every_order_of_events_the_highest_state_wins() {
    explore_all(4);
}

#[test]
#[ignore = "very slow"]
fn in_every_order_of_events_the_highest_state_wins_in_long_runs() {
    explore_all(5);
}

/// Sequence: the shard moved on the larger side just as the partition healed. The new owner saw the finish of the smaller side
/// before its instance had begun, and dropped the resident.
#[test]
fn a_finish_on_the_smaller_side_does_not_end_a_resident_that_is_moving() {
    use Step::*;
    for prefix in [OWNER_CUT_OFF, STANDBY_CUT_OFF] {
        let (absent, owner) = if matches!(prefix[2], CutOff(0)) { (0, 1) } else { (1, 0) };
        let race = [Finish(absent), Elapse, Move(owner, 2), Heal, Send(absent, 2)];
        assert_eq!(after(&[prefix, &race].concat(), 1).outcome(), Ok(()));
    }
}

/// Sequence: the instance that had made a change exited before the cut, so nothing recalled that the other side lacked it.
#[test]
fn a_change_that_a_host_lacks_outlasts_a_crash_and_a_move() {
    use Step::*;
    for (exit, owner) in [(Crash(0), 0), (Move(0, 2), 2)] {
        let schedule = [Change(0), exit, CutOff(1), Elapse, Confirm(owner), Change(1)];
        assert_eq!(after(&schedule, 1).outcome(), Ok(()));
    }
}

#[test]
fn a_move_is_no_change() {
    use Step::*;
    let moved = [Change(0), Confirm(0), Move(0, 2), Refresh(2)];
    let apart = [CutOff(1), Claim(1), Refresh(1), Change(1), Confirm(1)];
    assert_eq!(after(&[&moved[..], &apart].concat(), 1).outcome(), Ok(()));
}

#[test]
fn the_only_instance_that_has_changed_wins_on_either_side() {
    use Step::*;
    for prefix in [OWNER_CUT_OFF, STANDBY_CUT_OFF] {
        for host in [0, 1] {
            let mut model = after(&[prefix, &[Change(host), Confirm(host), Heal]].concat(), 1);
            model.elapse();
            assert_eq!(model.hosts[host].instance.as_ref().unwrap().state, Some(0b11));
            assert_eq!(model.outcome(), Ok(()));
        }
    }
}

/// Goal: the checks can fail. The guarantees do not cover these schedules.
#[test]
fn several_faults_can_lose_a_change_or_a_resident() {
    use Step::*;
    let both_holders_lost = [CutOff(1), Kill(2), Change(0), Confirm(0), Kill(0)];
    assert_eq!(after(&both_holders_lost, 3).outcome(), Err(LOST_CHANGE));

    let winner_lost = [OWNER_CUT_OFF, &[Finish(0), Elapse, Kill(1)]].concat();
    assert_eq!(after(&winner_lost, 2).outcome(), Err(LOST_RESIDENT));
}
