//! The decisions of the input gate: whether an instance may begin a message, and when it checks that it still owns its
//! state. Pure: time is an argument.
//!
//! A confirmation counts from when its request was sent. So if an instance is confirmed at time `t`, no other instance
//! had a save acknowledged before `t`.
//!
//! The instance checks instead of watching the owner row, because a watch misses a node that is cut off.

use std::time::Duration;

/// How long a confirmation lets messages pass, unless `max_staleness` is set. 2 s: a busy actor checks about as seldom as
/// its node renews its lease.
const STALENESS_DEFAULT: Duration = Duration::from_secs(2);

/// Whom the owner row names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    This,
    /// Another instance, or none: a later owner has removed the row.
    Other,
}

/// What happens to the next message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Begin,
    /// It waits for a check, which the driver has to start.
    StartCheck,
    /// It waits for the check that is running.
    Wait,
    Exit,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Role {
    /// The instance has not loaded the state, so it cannot be stale.
    #[default]
    Unclaimed,
    Owner,
    Replaced,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Check {
    #[default]
    Idle,
    Running {
        /// Whether the message that has started it is still the next one.
        is_awaited: bool,
    },
    /// The check that the next message has started has finished.
    Passed,
}

#[derive(Debug, Default)]
pub(crate) struct Ownership {
    role: Role,
    confirmed_at: Duration,
    max_staleness: Option<Duration>,
    check: Check,
}

impl Ownership {
    pub(super) const fn role(&self) -> Role {
        self.role
    }

    pub(super) const fn set_max_staleness(&mut self, time: Duration) {
        self.max_staleness = Some(time);
    }

    pub(super) const fn is_checking(&self) -> bool {
        matches!(self.check, Check::Running { .. })
    }

    /// Decides about the next message.
    pub(super) fn decide(&mut self, now: Duration) -> Decision {
        match self.role {
            Role::Unclaimed => return Decision::Begin,
            Role::Replaced => return Decision::Exit,
            Role::Owner => {}
        }
        let age = now.saturating_sub(self.confirmed_at);
        let is_confirmed = age < self.max_staleness.unwrap_or(STALENESS_DEFAULT);
        match self.check {
            Check::Idle if !is_confirmed => {
                self.check = Check::Running { is_awaited: true };
                return Decision::StartCheck;
            }
            Check::Running { .. } if !is_confirmed => return Decision::Wait,
            Check::Running { .. } => self.check = Check::Running { is_awaited: false },
            Check::Idle | Check::Passed => self.check = Check::Idle,
        }
        Decision::Begin
    }

    /// The owner row was read from a replica that has all the writes of this instance. Such a replica may lag, so it can
    /// prove that the instance is replaced, but not that it is the owner.
    pub(super) const fn on_seen(&mut self, owner: Owner) {
        if matches!((self.role, owner), (Role::Owner, Owner::Other)) {
            self.role = Role::Replaced;
        }
    }

    /// The running check has read the owner row, by a linearizable read that was sent at `sent_at`.
    pub(super) fn on_checked(&mut self, sent_at: Duration, owner: Owner) {
        self.on_seen(owner);
        self.on_confirmed(sent_at);
        let is_awaited = matches!(self.check, Check::Running { is_awaited: true });
        self.check = if is_awaited { Check::Passed } else { Check::Idle };
    }

    /// A transaction of the owner that began at `sent_at` is committed.
    pub(super) fn on_confirmed(&mut self, sent_at: Duration) {
        self.confirmed_at = self.confirmed_at.max(sent_at);
    }

    pub(super) fn on_taken_over(&mut self, sent_at: Duration) {
        self.role = Role::Owner;
        self.on_confirmed(sent_at);
    }

    /// A write was refused because the instance is not the owner.
    pub(crate) const fn on_refused(&mut self) {
        self.role = Role::Replaced;
    }
}

#[cfg(test)]
mod tests;
