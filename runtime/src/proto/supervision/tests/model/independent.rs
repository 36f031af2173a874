//! A model of independent children, as if each had its own OTP supervisor: each child has a mailbox, and one operation
//! at a time. They share the list of children, the restart count and the limits. During initialization, they start in
//! order and share one mailbox.
//!
//! When operations do not overlap, this model behaves like `otp`, and both are run.

mod calls;
mod lifecycle;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::super::super::{ExitCause, Strategy};
use super::ending::{self, Left};
use super::log::{
    Answered, Asked, Attempt, Entry, FinalState, Go, History, Log, Message, Name, Op, Report, Stop,
};
use super::restarts::{Restarts, Setbacks};
use super::setup::{Setup, Spec};
use super::standby::loser;

#[derive(Debug, Clone, Copy, PartialEq)]
enum ChildState {
    Down,
    Starting(Attempt, For),
    Up(Attempt, Duration),
    /// The instance being stopped, and the request to answer afterwards.
    Stopping(Attempt, u64),
    /// The child's start failed.
    Restarting,
    Waiting(Duration),
}

/// What a start is for.
#[derive(Debug, Clone, Copy, PartialEq)]
enum For {
    Beginning,
    Restart,
    Add(u64),
    StartAgain(u64),
}

impl ChildState {
    /// Whether this instance is running or stopping.
    fn is_of(self, attempt: Attempt) -> bool {
        matches!(self, Self::Up(current, _) | Self::Stopping(current, _) if current == attempt)
    }

    /// The purpose of this instance's start, if it is starting.
    fn started_for(self, attempt: Attempt) -> Option<For> {
        if let Self::Starting(starts, what_for) = self {
            return (starts == attempt).then_some(what_for);
        }
        None
    }

    /// The request that is stopping this instance, if it is stopping.
    fn stopped_for(self, attempt: Attempt) -> Option<u64> {
        if let Self::Stopping(stops, request) = self {
            return (stops == attempt).then_some(request);
        }
        None
    }
}

#[derive(Debug)]
struct Child {
    spec: Spec,
    /// The request that added the child, or 0 for an initial child. Children are sorted by this number.
    asked: u64,
    state: ChildState,
    setbacks: Setbacks,
    /// The instances that have started.
    instances: Vec<Attempt>,
    /// The number of restarts since the child lost a cluster name, until a start succeeds.
    standby: Option<u32>,
}

impl Child {
    fn new(spec: Spec, asked: u64) -> Self {
        Self {
            spec,
            asked,
            state: ChildState::Down,
            setbacks: Setbacks::default(),
            instances: Vec::new(),
            standby: None,
        }
    }
}

pub(super) struct Independent<'a> {
    setup: &'a Setup,
    log: Log,
    now: Duration,
    children: Vec<Child>,
    restarts: Restarts<'a>,
    begun: bool,
    /// The initial children that have not been started yet.
    to_begin: VecDeque<Name>,
    /// The messages that arrived during initialization.
    early: VecDeque<Message>,
    mailboxes: BTreeMap<Name, VecDeque<Message>>,
    report: Report,
}

impl<'a> Independent<'a> {
    pub(super) fn new(setup: &'a Setup, log: Log) -> Self {
        let children = setup.children.iter().cloned();
        let child = |spec| Child::new(spec, 0);
        Self {
            setup,
            log,
            now: Duration::ZERO,
            children: children.map(child).collect(),
            restarts: Restarts::new(setup),
            begun: false,
            to_begin: setup.children.iter().map(|spec| spec.name).collect(),
            early: VecDeque::new(),
            mailboxes: BTreeMap::new(),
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
        let name = child.spec.name;
        match child.state {
            ChildState::Starting(attempt, _) => Left::Starting(attempt),
            ChildState::Up(attempt, _) if !self.has_exited(name, attempt) => Left::Up(attempt),
            ChildState::Stopping(attempt, _) => Left::Stopping(attempt),
            ChildState::Down
            | ChildState::Up(..)
            | ChildState::Restarting
            | ChildState::Waiting(_) => Left::Down,
        }
    }

    fn live(&mut self) -> Go {
        self.begin_next()?;
        while let Some(entry) = self.log.next() {
            if let Some((name, attempt)) = loser(&entry)
                && let Some(child) = self.find(name)
                && child.state.is_of(attempt)
            {
                child.standby = Some(0);
            }
            match entry {
                Entry::Arrived(message) => self.arrive(message)?,
                Entry::Started(name, attempt, outcome) => {
                    let state = self.state(name);
                    let Some(what_for) = state.started_for(attempt) else {
                        return Err(Stop::Differs(format!("{entry:?}: it is {state:?}")));
                    };
                    self.started(name, attempt, outcome, what_for)?;
                }
                Entry::Stopped(name, attempt) => {
                    let state = self.state(name);
                    let Some(request) = state.stopped_for(attempt) else {
                        return Err(Stop::Differs(format!("{entry:?}: it is {state:?}")));
                    };
                    self.stopped(name, request)?;
                }
            }
        }
        Ok(())
    }

    /// Starts the next initial child. After the last one, handles the messages that have waited.
    fn begin_next(&mut self) -> Go {
        if let Some(name) = self.to_begin.pop_front() {
            self.start(name, For::Beginning);
            return Ok(());
        }
        self.begun = true;
        while let Some(message) = self.early.pop_front() {
            let name = match &message {
                Message::Asked(_, asked) => asked.name(),
                Message::Exit(name, ..) | Message::TryAgain(name) => *name,
                Message::Clock(_) | Message::Elapsed | Message::End | Message::Due(..) => continue,
            };
            self.deliver(name, message)?;
        }
        Ok(())
    }

    fn arrive(&mut self, message: Message) -> Go {
        match message {
            Message::Clock(now) => self.now = now,
            Message::Elapsed => {
                let waiting = self.children.iter().filter_map(|child| match child.state {
                    ChildState::Waiting(at) if at <= self.now => Some((at, child.spec.name)),
                    ChildState::Waiting(_)
                    | ChildState::Down
                    | ChildState::Starting(..)
                    | ChildState::Up(..)
                    | ChildState::Stopping(..)
                    | ChildState::Restarting => None,
                });
                let mut due = waiting.collect::<Vec<_>>();
                due.sort_by_key(|(at, _)| *at);
                for (at, name) in due {
                    self.deliver(name, Message::Due(name, at))?;
                }
            }
            Message::End => return Err(Stop::For(ExitCause::Asked)),
            Message::Exit(name, attempt, _) => match self.state(name).stopped_for(attempt) {
                Some(request) => self.stopped(name, request)?,
                None => self.deliver(name, message)?,
            },
            Message::Asked(request, asked) => self.asked(request, asked)?,
            Message::TryAgain(name) | Message::Due(name, _) => self.deliver(name, message)?,
        }
        Ok(())
    }

    fn asked(&mut self, request: u64, asked: Asked) -> Go {
        let by_id = matches!(asked, Asked::StartAgain(_) | Asked::Delete(_));
        if self.setup.strategy == Strategy::Dynamic && by_id {
            self.report.answers.insert(request, Answered::Dynamic);
            return Ok(());
        }
        if self.begun && !self.is_known(asked) {
            self.report.answers.insert(request, Answered::NotFound);
            return Ok(());
        }
        let name = asked.name();
        let mailboxes = self.mailboxes.values().chain([&self.early]);
        let waiting = mailboxes.flatten().filter(|message| message.is_asked()).count();
        if self.is_busy(name) && waiting >= self.setup.requests_max {
            self.report.answers.insert(request, Answered::Busy);
            return Ok(());
        }
        if let (Asked::Terminate(_) | Asked::TerminatePid(..), ChildState::Starting(attempt, _)) =
            (asked, self.state(name))
            && self.begun
        {
            self.report.ops.push(Op::Cancel(name, attempt));
        }
        self.deliver(name, Message::Asked(request, asked))
    }

    /// Puts a message into a child's mailbox, to be handled when the child is not busy.
    fn deliver(&mut self, name: Name, message: Message) -> Go {
        if !self.begun {
            self.early.push_back(message);
            return Ok(());
        }
        self.mailboxes.entry(name).or_default().push_back(message);
        self.process_mailbox(name)
    }

    /// Handles the messages in a child's mailbox until one of them begins a start or a stop.
    fn process_mailbox(&mut self, name: Name) -> Go {
        while !self.is_busy(name)
            && let Some(message) = self.mailboxes.get_mut(&name).and_then(VecDeque::pop_front)
        {
            self.handle(name, message)?;
        }
        self.answer_for_the_gone(name);
        Ok(())
    }

    /// Answers the requests that name a pid of a stopped or removed child, which need not wait for the next instance.
    fn answer_for_the_gone(&mut self, name: Name) {
        let waiting = self.mailboxes.remove(&name).unwrap_or_default();
        let (gone, waiting) = waiting.into_iter().partition(
            |message| matches!(message, Message::Asked(_, asked) if !self.is_known(*asked)),
        );
        self.mailboxes.insert(name, waiting);
        let gone: VecDeque<_> = gone;
        for message in gone {
            if let Message::Asked(request, _) = message {
                self.report.answers.insert(request, Answered::NotFound);
            }
        }
    }

    /// Whether the request names an id, or a pid of a child that is not stopped.
    fn is_known(&self, asked: Asked) -> bool {
        let Asked::TerminatePid(name, attempt) = asked else { return true };
        let child = self.children.iter().find(|child| child.spec.name == name);
        child.is_some_and(|child| {
            child.state != ChildState::Down && child.instances.contains(&attempt)
        })
    }

    fn handle(&mut self, name: Name, message: Message) -> Go {
        match (message, self.state(name)) {
            (Message::Exit(_, attempt, reason), ChildState::Up(up, since)) if up == attempt => {
                self.ended(name, &reason, self.now.saturating_sub(since))
            }
            (Message::TryAgain(_), ChildState::Restarting) => self.restart(name),
            (Message::Due(_, at), ChildState::Waiting(until)) if at == until => {
                self.start(name, For::Restart);
                Ok(())
            }
            (Message::Asked(request, asked), _) => {
                if let Some(answer) = self.call(request, asked) {
                    self.report.answers.insert(request, answer);
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn is_busy(&self, name: Name) -> bool {
        let under_way =
            matches!(self.state(name), ChildState::Starting(..) | ChildState::Stopping(..));
        !self.begun || under_way
    }

    fn has_exited(&self, name: Name, attempt: Attempt) -> bool {
        let mut messages = self.early.iter().chain(self.mailboxes.get(&name).into_iter().flatten());
        messages.any(|message| message.is_exit_of(name, attempt))
    }

    /// Returns `Down` if there is no such child.
    fn state(&self, name: Name) -> ChildState {
        let child = self.children.iter().find(|child| child.spec.name == name);
        child.map_or(ChildState::Down, |child| child.state)
    }

    fn find(&mut self, name: Name) -> Option<&mut Child> {
        self.children.iter_mut().find(|child| child.spec.name == name)
    }

    fn set_state(&mut self, name: Name, state: ChildState) {
        if let Some(child) = self.find(name) {
            child.state = state;
        }
    }
}

fn final_state(child: &Child) -> FinalState {
    match child.state {
        ChildState::Up(attempt, _) => FinalState::Up(attempt),
        ChildState::Waiting(at) => FinalState::Waiting(at),
        ChildState::Down
        | ChildState::Starting(..)
        | ChildState::Stopping(..)
        | ChildState::Restarting => FinalState::Stopped,
    }
}
