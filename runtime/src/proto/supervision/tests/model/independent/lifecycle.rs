//! How instances of independent children start and exit.

use std::time::Duration;

use super::super::super::super::{AutoShutdown, ExitCause, Restart, Strategy};
use super::super::log::{Answered, Attempt, Go, Message, Name, Op, Outcome, Stop};
use super::super::standby;
use super::{Child, ChildState, For, Independent, calls};
use crate::reason::ExitReason;

impl Independent<'_> {
    /// Handles a child that exited by itself.
    pub(super) fn ended(&mut self, name: Name, reason: &ExitReason, up: Duration) -> Go {
        let Some(child) = self.find(name) else { return Ok(()) };
        child.setbacks.exited(&child.spec, reason, up);
        let restart = child.spec.restart;
        let significant = child.spec.significant;
        let normal = matches!(reason, ExitReason::Normal | ExitReason::Shutdown);
        let restarts = match restart {
            Restart::Permanent => true,
            Restart::Transient => !normal,
            Restart::Temporary => false,
        };
        if restarts {
            return self.restart(name);
        }
        self.put_down(name);
        let mut left = self.children.iter().filter(|child| child.state != ChildState::Down);
        let ends = match self.setup.auto_shutdown {
            AutoShutdown::Never => false,
            AutoShutdown::AnySignificant => significant,
            AutoShutdown::AllSignificant => {
                significant && !left.any(|child| child.spec.significant)
            }
        };
        if ends { Err(Stop::For(ExitCause::AutoShutdown)) } else { Ok(()) }
    }

    pub(super) fn restart(&mut self, name: Name) -> Go {
        let now = self.now;
        if let Some(child) = self.find(name)
            && let Some(starts) = child.standby
        {
            child.standby = Some(starts + 1);
            child.state = ChildState::Waiting(now + standby::delay(starts));
            self.restarts.standby += 1;
            return Ok(());
        }
        let setup = self.setup;
        let is_exempt =
            self.find(name).is_some_and(|child| child.setbacks.is_exempt(setup, &child.spec));
        if self.restarts.is_too_often(now, is_exempt) {
            self.put_down(name);
            return Err(Stop::For(ExitCause::Intensity));
        }
        let Some(child) = self.find(name) else { return Ok(()) };
        if let Some(delay) = child.setbacks.delay(&child.spec) {
            child.state = ChildState::Waiting(now + delay);
        } else {
            self.start(name, For::Restart);
        }
        Ok(())
    }

    pub(super) fn start(&mut self, name: Name, what_for: For) {
        let attempt = self.restarts.next_instance(name);
        self.report.ops.push(Op::Start(name, attempt));
        self.set_state(name, ChildState::Starting(attempt, what_for));
    }

    pub(super) fn started(
        &mut self,
        name: Name,
        attempt: Attempt,
        outcome: Outcome,
        what_for: For,
    ) -> Go {
        match outcome {
            Outcome::Up => {
                self.set_state(name, ChildState::Up(attempt, self.now));
                self.find(name).into_iter().for_each(|child| child.instances.push(attempt));
                self.find(name)
                    .into_iter()
                    .for_each(|child| (child.standby, child.setbacks.is_pending) = (None, false));
            }
            Outcome::Ignored => self.put_down(name),
            Outcome::Taken if self.waits(name, what_for) => {
                self.set_state(name, ChildState::Restarting);
                if let Some(child) = self.find(name) {
                    child.standby = child.standby.or(Some(0));
                }
                let begins = what_for == For::Beginning;
                let mailboxes = &mut self.mailboxes;
                let mailbox =
                    if begins { &mut self.early } else { mailboxes.entry(name).or_default() };
                mailbox.push_back(Message::TryAgain(name));
            }
            Outcome::Failed | Outcome::Lost | Outcome::Taken => match what_for {
                For::Beginning => {
                    self.put_down(name);
                    return Err(Stop::For(ExitCause::StartFailed));
                }
                For::Add(_) => self.children.retain(|child| child.spec.name != name),
                For::StartAgain(_) => self.set_state(name, ChildState::Down),
                For::Restart => {
                    let setup = self.setup;
                    if let Some(child) = self.find(name) {
                        child.setbacks.failed(setup, &child.spec, outcome);
                    }
                    self.set_state(name, ChildState::Restarting);
                    let mailbox = self.mailboxes.entry(name).or_default();
                    mailbox.push_back(Message::TryAgain(name));
                }
            },
        }
        match what_for {
            For::Beginning => self.begin_next(),
            For::Restart => self.process_mailbox(name),
            For::Add(request) | For::StartAgain(request) => {
                self.report.answers.insert(request, calls::answer(outcome));
                self.process_mailbox(name)
            }
        }
    }

    /// Whether a child whose cluster name is taken waits for it.
    fn waits(&mut self, name: Name, what_for: For) -> bool {
        let temporary = |child: &mut Child| child.spec.restart == Restart::Temporary;
        matches!(what_for, For::Beginning | For::Restart) && !self.find(name).is_some_and(temporary)
    }

    pub(super) fn stopped(&mut self, name: Name, request: u64) -> Go {
        self.put_down(name);
        self.report.answers.insert(request, Answered::Done);
        self.process_mailbox(name)
    }

    /// Marks a child as stopped. Temporary and dynamic children are removed.
    pub(super) fn put_down(&mut self, name: Name) {
        self.set_state(name, ChildState::Down);
        let dynamic = self.setup.strategy == Strategy::Dynamic;
        self.children.retain(|child| {
            child.spec.name != name || !(dynamic || child.spec.restart == Restart::Temporary)
        });
    }
}
