//! Requests about independent children: the calls of OTP's `supervisor`, without blocking.

use super::super::super::super::{AutoShutdown, Restart};
use super::super::log::{Answered, Asked, Attempt, Name, Op, Outcome};
use super::{Child, ChildState, For, Independent};

impl Independent<'_> {
    /// Returns the answer, or `None` if the request has to wait.
    pub(super) fn call(&mut self, request: u64, asked: Asked) -> Option<Answered> {
        let name = asked.name();
        let is_there = self.find(name).is_some();
        match (asked, self.state(name)) {
            (Asked::Add(_), _) => self.add(request, name),
            _ if !is_there || !self.is_known(asked) => Some(Answered::NotFound),
            (Asked::Terminate(_) | Asked::TerminatePid(..), ChildState::Up(up, _)) => {
                self.terminate(request, name, Some(up))
            }
            (Asked::Terminate(_) | Asked::TerminatePid(..), _) => {
                self.terminate(request, name, None)
            }
            (_, ChildState::Up(..) | ChildState::Starting(..) | ChildState::Stopping(..)) => {
                Some(Answered::Running)
            }
            (_, ChildState::Restarting | ChildState::Waiting(_)) => Some(Answered::Restarting),
            (Asked::StartAgain(_), ChildState::Down) => {
                self.start(name, For::StartAgain(request));
                None
            }
            (Asked::Delete(_), ChildState::Down) => {
                self.children.retain(|child| child.spec.name != name);
                Some(Answered::Done)
            }
        }
    }

    fn add(&mut self, request: u64, name: Name) -> Option<Answered> {
        let spec = self.setup.pool(name);
        let never = self.setup.auto_shutdown == AutoShutdown::Never;
        if spec.significant && (never || spec.restart == Restart::Permanent) {
            return Some(Answered::BadSpec);
        }
        // Every child counts towards the limit, even if it is starting or stopped.
        if self.setup.children_max.is_some_and(|most| self.children.len() >= most) {
            return Some(Answered::MaxChildren);
        }
        if self.find(name).is_some() {
            return Some(Answered::AlreadyPresent);
        }
        let before = self.children.iter().filter(|child| child.asked < request).count();
        self.children.insert(before, Child::new(spec, request));
        self.start(name, For::Add(request));
        None
    }

    fn terminate(&mut self, request: u64, name: Name, up: Option<Attempt>) -> Option<Answered> {
        if let Some(attempt) = up.filter(|attempt| !self.has_exited(name, *attempt)) {
            self.report.ops.push(Op::Stop(name, attempt));
            self.set_state(name, ChildState::Stopping(attempt, request));
            return None;
        }
        self.put_down(name);
        Some(Answered::Done)
    }
}

pub(super) fn answer(outcome: Outcome) -> Answered {
    match outcome {
        Outcome::Up => Answered::Started,
        Outcome::Ignored => Answered::Ignored,
        Outcome::Failed | Outcome::Lost | Outcome::Taken => Answered::Failed,
    }
}
