//! Whether a child is restarted, and with which siblings: `do_restart` and `restart` of OTP's `supervisor`.

use std::time::Duration;

use super::super::super::super::{AutoShutdown, ExitCause, Restart, Strategy};
use super::super::log::{Go, Message, Name, Outcome, Stop};
use super::super::standby;
use super::{Child, Otp, Pid};
use crate::reason::ExitReason;

impl Otp<'_> {
    /// `supervisor:do_restart/3`.
    pub(super) fn do_restart(&mut self, name: Name, reason: &ExitReason, up: Duration) -> Go {
        let Some(child) = self.find(name) else { return Ok(()) };
        child.setbacks.exited(&child.spec, reason, up);
        let restart = child.spec.restart;
        let significant = child.spec.significant;
        let normal = matches!(reason, ExitReason::Normal | ExitReason::Shutdown);
        if restart == Restart::Permanent || (restart == Restart::Transient && !normal) {
            return self.restart(name);
        }
        self.del_child(name);
        let others = self.children.iter().any(|child| {
            child.spec.significant && child.pid != Pid::Undefined && child.spec.name != name
        });
        let shuts_down = significant
            && match self.setup.auto_shutdown {
                AutoShutdown::Never => false,
                AutoShutdown::AnySignificant => true,
                AutoShutdown::AllSignificant => !others,
            };
        if shuts_down { Err(Stop::For(ExitCause::AutoShutdown)) } else { Ok(()) }
    }

    /// `supervisor:restart/2`, with delays.
    pub(super) fn restart(&mut self, name: Name) -> Go {
        let now = self.now;
        let standby = self.find(name).and_then(|child| child.standby);
        let setup = self.setup;
        let is_exempt =
            self.find(name).is_some_and(|child| child.setbacks.is_exempt(setup, &child.spec));
        if standby.is_none() && self.restarts.is_too_often(now, is_exempt) {
            self.del_child(name);
            return Err(Stop::For(ExitCause::Intensity));
        }
        self.restarts.standby += u64::from(standby.is_some());
        let Some(child) = self.find(name) else { return Ok(()) };
        child.standby = standby.map(|starts| starts + 1);
        let Some(delay) = standby.map(standby::delay).or_else(|| child.setbacks.delay(&child.spec))
        else {
            return self.restart_group(name, |_| true);
        };
        child.pid = Pid::Undefined;
        let others = self.group(name).into_iter().filter(|other| *other != name).collect();
        self.terminate_children(others)?;
        for member in self.group(name) {
            self.set_pid(member, Pid::Waiting(now + delay));
        }
        Ok(())
    }

    /// Starts the children whose delay has elapsed, except those that were terminated in the meantime.
    pub(super) fn restart_delayed(&mut self, name: Name) -> Go {
        let is_there = |child: &&Child| child.pid != Pid::Undefined;
        let there: Vec<_> =
            self.children.iter().filter(is_there).map(|child| child.spec.name).collect();
        self.restart_group(name, |member| there.contains(&member))
    }

    fn restart_group(&mut self, name: Name, starts: impl Fn(Name) -> bool) -> Go {
        self.set_pid(name, Pid::Undefined);
        self.terminate_children(self.group(name))?;
        for member in self.group(name).into_iter().filter(|member| starts(*member)) {
            match self.start(member)? {
                Outcome::Up => {}
                Outcome::Ignored => self.del_child(member),
                Outcome::Taken => {
                    self.found_taken(member);
                    return Ok(());
                }
                outcome @ (Outcome::Failed | Outcome::Lost) => {
                    let setup = self.setup;
                    if let Some(child) = self.find(member) {
                        child.setbacks.failed(setup, &child.spec, outcome);
                    }
                    self.set_pid(member, Pid::Restarting);
                    self.mailbox.push_back(Message::TryAgain(member));
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Makes a child a standby, because another actor has its cluster name. Its start is retried.
    pub(super) fn found_taken(&mut self, name: Name) {
        if let Some(child) = self.find(name) {
            child.standby = child.standby.or(Some(0));
        }
        self.set_pid(name, Pid::Restarting);
        self.mailbox.push_back(Message::TryAgain(name));
    }

    pub(super) fn group(&self, name: Name) -> Vec<Name> {
        let names = self.children.iter().map(|child| child.spec.name);
        match self.setup.strategy {
            Strategy::OneForAll => names.collect(),
            Strategy::RestForOne => names.skip_while(|other| *other != name).collect(),
            Strategy::OneForOne | Strategy::Dynamic => vec![name],
        }
    }
}
