//! A model of a supervisor as OTP's manual describes it: a list of children, a mailbox, and one operation at a time.
//!
//! Source: `supervisor.erl` of OTP 27 and its documentation. Our additions are restart delays, pending
//! children (`restarts`), refusing requests when too many are waiting, and stopping on request in the middle of an
//! operation.

mod calls;
mod restarting;

use std::collections::VecDeque;
use std::time::Duration;

use super::super::super::{ExitCause, Restart, Strategy};
use super::ending::{self, Left};
use super::log::{
    Answered, Asked, Attempt, Entry, FinalState, Go, History, Log, Message, Name, Op, Outcome,
    Report, Stop,
};
use super::restarts::{Restarts, Setbacks};
use super::setup::{Setup, Spec};
use super::standby::loser;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Pid {
    Undefined,
    /// The child's start failed.
    Restarting,
    Waiting(Duration),
    Up(Attempt, Duration),
}

#[derive(Debug, Clone)]
struct Child {
    spec: Spec,
    pid: Pid,
    setbacks: Setbacks,
    /// The instances that have started.
    instances: Vec<Attempt>,
    /// The number of starts since the child lost a cluster name, until one succeeds.
    standby: Option<u32>,
}

impl Child {
    fn new(spec: Spec) -> Self {
        Self {
            spec,
            pid: Pid::Undefined,
            setbacks: Setbacks::default(),
            instances: Vec::new(),
            standby: None,
        }
    }
}

pub(super) struct Otp<'a> {
    setup: &'a Setup,
    log: Log,
    mailbox: VecDeque<Message>,
    children: Vec<Child>,
    restarts: Restarts<'a>,
    now: Duration,
    /// Whether the initial children have started.
    begun: bool,
    /// The start or stop for which the supervisor is waiting.
    at: Option<(Name, Left)>,
    report: Report,
}

impl<'a> Otp<'a> {
    pub(super) fn new(setup: &'a Setup, log: Log) -> Self {
        Self {
            setup,
            log,
            mailbox: VecDeque::new(),
            children: Vec::new(),
            restarts: Restarts::new(setup),
            now: Duration::ZERO,
            begun: false,
            at: None,
            report: Report::default(),
        }
    }

    pub(super) fn run(mut self) -> History {
        let lived = self.live();
        let left = self.children.iter().map(|child| (child.spec.name, self.left(child)));
        let left = left.collect();
        self.report.children =
            self.children.iter().map(|child| (child.spec.name, final_state(child))).collect();
        ending::conclude(lived, left, self.setup.strategy, self.log, self.report, self.restarts)
    }

    fn left(&self, child: &Child) -> Left {
        match self.at {
            Some((name, left)) if name == child.spec.name => left,
            Some(_) | None => match child.pid {
                Pid::Up(attempt, _) if !self.has_exited(child.spec.name, attempt) => {
                    Left::Up(attempt)
                }
                Pid::Up(..) | Pid::Undefined | Pid::Restarting | Pid::Waiting(_) => Left::Down,
            },
        }
    }

    fn live(&mut self) -> Go {
        let specs = self.setup.children.clone();
        self.children = specs.into_iter().map(Child::new).collect();
        for name in self.children.iter().map(|child| child.spec.name).collect::<Vec<_>>() {
            match self.start(name)? {
                Outcome::Failed | Outcome::Lost => {
                    return Err(Stop::For(ExitCause::StartFailed));
                }
                Outcome::Taken => {
                    let temporary = |child: &mut Child| child.spec.restart == Restart::Temporary;
                    if self.find(name).is_some_and(temporary) {
                        return Err(Stop::For(ExitCause::StartFailed));
                    }
                    self.found_taken(name);
                    if self.setup.strategy != Strategy::OneForOne {
                        break;
                    }
                }
                Outcome::Ignored => self.del_child(name),
                Outcome::Up => {}
            }
        }
        self.begun = true;
        while let Some(message) = self.receive()? {
            self.handle(message)?;
        }
        Ok(())
    }

    fn receive(&mut self) -> Result<Option<Message>, Stop> {
        loop {
            if let Some(message) = self.mailbox.pop_front() {
                return Ok(Some(message));
            }
            match self.next_entry() {
                None => return Ok(None),
                Some(Entry::Arrived(message)) => self.arrive(message),
                Some(done @ (Entry::Started(..) | Entry::Stopped(..))) => {
                    return Err(Stop::Differs(format!("OTP would not have done {done:?}")));
                }
            }
        }
    }

    /// Reads the next entry. A child's loss of its name takes effect as soon as its exit arrives.
    fn next_entry(&mut self) -> Option<Entry> {
        let entry = self.log.next()?;
        if let Some((name, attempt)) = loser(&entry)
            && let Some(child) = self.find(name)
            && matches!(child.pid, Pid::Up(up, _) if up == attempt)
        {
            child.standby = Some(0);
        }
        Some(entry)
    }

    /// Clock and timer messages take effect immediately. All other messages wait in the mailbox.
    fn arrive(&mut self, message: Message) {
        match message {
            Message::Clock(now) => self.now = now,
            Message::Elapsed => {
                let waiting = self.children.iter().filter_map(|child| match child.pid {
                    Pid::Waiting(at) if at <= self.now => Some((at, child.spec.name)),
                    Pid::Waiting(_) | Pid::Undefined | Pid::Restarting | Pid::Up(..) => None,
                });
                let mut due = waiting.collect::<Vec<_>>();
                due.sort_by_key(|(at, _)| *at);
                self.mailbox.extend(due.into_iter().map(|(at, name)| Message::Due(name, at)));
            }
            other @ (Message::Exit(..)
            | Message::Asked(..)
            | Message::End
            | Message::TryAgain(_)
            | Message::Due(..)) => self.mailbox.push_back(other),
        }
    }

    fn handle(&mut self, message: Message) -> Go {
        match message {
            Message::Exit(name, attempt, reason) => match self.find(name).map(|child| child.pid) {
                Some(Pid::Up(up, since)) if up == attempt => {
                    self.do_restart(name, &reason, self.now.saturating_sub(since))
                }
                Some(_) | None => Ok(()),
            },
            Message::TryAgain(name) => match self.find(name).map(|child| child.pid) {
                Some(Pid::Restarting) => self.restart(name),
                Some(_) | None => Ok(()),
            },
            Message::Due(name, at) => match self.find(name).map(|child| child.pid) {
                Some(Pid::Waiting(until)) if until == at => self.restart_delayed(name),
                Some(_) | None => Ok(()),
            },
            Message::Clock(_) | Message::Elapsed => Ok(()),
            Message::End => Err(Stop::For(ExitCause::Asked)),
            Message::Asked(request, asked) => {
                let answer = self.handle_call(asked)?;
                self.report.answers.insert(request, answer);
                Ok(())
            }
        }
    }

    /// Stops children in reverse order. Temporary children are removed.
    fn terminate_children(&mut self, names: Vec<Name>) -> Go {
        for name in names.into_iter().rev() {
            self.do_terminate(name)?;
            self.set_pid(name, Pid::Undefined);
            self.children.retain(|child| {
                child.spec.name != name || child.spec.restart != Restart::Temporary
            });
        }
        Ok(())
    }

    /// Asks a child to stop and waits for it, unless its exit has already arrived.
    fn do_terminate(&mut self, name: Name) -> Go {
        let Some(Child { pid: Pid::Up(attempt, _), .. }) = self.find(name) else { return Ok(()) };
        let attempt = *attempt;
        if self.has_exited(name, attempt) {
            return Ok(());
        }
        self.report.ops.push(Op::Stop(name, attempt));
        self.at = Some((name, Left::Stopping(attempt)));
        let ends = |entry: &Entry| match entry {
            Entry::Arrived(message) => message.is_exit_of(name, attempt),
            Entry::Stopped(of, number) => (*of, *number) == (name, attempt),
            Entry::Started(..) => false,
        };
        self.wait(ends).map(drop)
    }

    fn has_exited(&self, name: Name, attempt: Attempt) -> bool {
        self.mailbox.iter().any(|message| message.is_exit_of(name, attempt))
    }

    fn start(&mut self, name: Name) -> Result<Outcome, Stop> {
        let attempt = self.restarts.next_instance(name);
        self.report.ops.push(Op::Start(name, attempt));
        self.at = Some((name, Left::Starting(attempt)));
        let is_it = |entry: &Entry| matches!(entry, Entry::Started(of, a, _) if *of == name && *a == attempt);
        let Entry::Started(_, _, outcome) = self.wait(is_it)? else {
            return Err(Stop::Differs("it waited for a start".to_owned()));
        };
        if outcome == Outcome::Up {
            self.set_pid(name, Pid::Up(attempt, self.now));
            self.find(name).into_iter().for_each(|child| child.instances.push(attempt));
            self.find(name)
                .into_iter()
                .for_each(|child| (child.standby, child.setbacks.is_pending) = (None, false));
        }
        Ok(outcome)
    }

    /// Waits for a matching entry. Messages that arrive in the meantime go to the mailbox.
    fn wait(&mut self, is_it: impl Fn(&Entry) -> bool) -> Result<Entry, Stop> {
        while let Some(entry) = self.next_entry() {
            if is_it(&entry) {
                self.at = None;
                return Ok(entry);
            }
            match entry {
                Entry::Arrived(Message::End) => return Err(Stop::For(ExitCause::Asked)),
                Entry::Arrived(Message::Asked(request, asked)) => self.put_off(request, asked),
                Entry::Arrived(message) => self.arrive(message),
                done @ (Entry::Started(..) | Entry::Stopped(..)) => {
                    return Err(Stop::Differs(format!("OTP would not have done {done:?}")));
                }
            }
        }
        let op = self.report.ops.last();
        Err(Stop::Differs(format!("OTP would have done {op:?}")))
    }

    /// Queues a request. If it terminates a child that is starting, that start is cancelled.
    fn put_off(&mut self, request: u64, asked: Asked) {
        let waiting = self.mailbox.iter().filter(|message| message.is_asked()).count();
        if waiting >= self.setup.requests_max {
            self.report.answers.insert(request, Answered::Busy);
            return;
        }
        if let Some((name, Left::Starting(attempt))) = self.at
            && (asked == Asked::Terminate(name)
                || matches!(asked, Asked::TerminatePid(of, instance) if of == name && self.has_had(name, instance)))
            && self.begun
        {
            self.report.ops.push(Op::Cancel(name, attempt));
        }
        self.mailbox.push_back(Message::Asked(request, asked));
    }

    /// Marks a child as stopped. Temporary and dynamic children are removed.
    fn del_child(&mut self, name: Name) {
        self.set_pid(name, Pid::Undefined);
        let dynamic = self.setup.strategy == Strategy::Dynamic;
        self.children.retain(|child| {
            child.spec.name != name || !(dynamic || child.spec.restart == Restart::Temporary)
        });
    }

    fn find(&mut self, name: Name) -> Option<&mut Child> {
        self.children.iter_mut().find(|child| child.spec.name == name)
    }

    fn has_had(&mut self, name: Name, instance: Attempt) -> bool {
        self.find(name).is_some_and(|child| child.instances.contains(&instance))
    }

    fn set_pid(&mut self, name: Name, pid: Pid) {
        if let Some(child) = self.find(name) {
            child.pid = pid;
        }
    }
}

fn final_state(child: &Child) -> FinalState {
    match child.pid {
        Pid::Up(attempt, _) => FinalState::Up(attempt),
        Pid::Waiting(at) => FinalState::Waiting(at),
        Pid::Undefined | Pid::Restarting => FinalState::Stopped,
    }
}
