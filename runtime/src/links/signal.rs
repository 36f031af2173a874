//! Signals, which actors exchange in addition to messages. They are the same for local and remote actors.

use crate::actor::events::MonitorRef;
use crate::pid::AnyPid;
use crate::reason::ExitReason;
use crate::remote::wire::{DrainRequest, Header};

/// A signal to one actor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Signal {
    Link {
        from: AnyPid,
    },
    /// The receiver answers with an `UnlinkAck` of the same number.
    Unlink {
        from: AnyPid,
        unlink: u64,
    },
    UnlinkAck {
        from: AnyPid,
        unlink: u64,
    },
    /// `linked` is `true` if a link fired, and `false` if the signal was sent with `exit`.
    Exit {
        from: AnyPid,
        reason: ExitReason,
        linked: bool,
    },
    Stop {
        reason: ExitReason,
    },
    /// Stop after the queued messages.
    Drain(DrainRequest),
    Kill,
    Monitor {
        watcher: AnyPid,
        monitor: MonitorRef,
    },
    Demonitor {
        watcher: AnyPid,
        monitor: MonitorRef,
    },
    Down {
        monitor: MonitorRef,
        target: AnyPid,
        reason: ExitReason,
    },
}

impl Signal {
    /// Returns the answer to a link request for `pid`, an actor that has exited.
    pub(crate) fn no_proc_exit(pid: &AnyPid) -> Self {
        Self::Exit { from: pid.clone(), reason: ExitReason::NoProc, linked: true }
    }

    /// Converts the signal to the header of an envelope for the actor with the serial `to`. The other actor in the
    /// signal must run on the sending node.
    pub(crate) fn header(self, to: u64) -> Header {
        match self {
            Self::Link { from } => Header::Link { from: from.serial(), to },
            Self::Unlink { from, unlink } => Header::Unlink { from: from.serial(), to, unlink },
            Self::UnlinkAck { from, unlink } => {
                Header::UnlinkAck { from: from.serial(), to, unlink }
            }
            Self::Exit { from, reason, linked } => {
                Header::Exit { from: from.serial(), to, reason, linked }
            }
            Self::Stop { reason } => Header::Stop { to, reason },
            Self::Drain(request) => request.header(to),
            Self::Kill => Header::Kill { to },
            Self::Monitor { watcher, monitor } => {
                Header::Monitor { watcher: watcher.serial(), monitor, to }
            }
            Self::Demonitor { watcher, monitor } => {
                Header::Demonitor { watcher: watcher.serial(), monitor, to }
            }
            Self::Down { monitor, target, reason } => {
                Header::Down { watcher: to, monitor, from: target.serial(), reason }
            }
        }
    }

    /// Whether the signal opens a session if there is none. A signal that removes a bond or reports an exit needs no
    /// new session, because the bond ended with the old one.
    pub(crate) fn connects(&self) -> bool {
        match self {
            Self::Link { .. }
            | Self::Monitor { .. }
            | Self::Exit { linked: false, .. }
            | Self::Stop { .. }
            | Self::Drain(_)
            | Self::Kill => true,
            Self::Unlink { .. }
            | Self::UnlinkAck { .. }
            | Self::Exit { linked: true, .. }
            | Self::Demonitor { .. }
            | Self::Down { .. } => false,
        }
    }

    /// Whether the signal tells a link or a monitor that its actor has exited.
    pub(crate) const fn reports_exit(&self) -> bool {
        matches!(self, Self::Exit { linked: true, .. } | Self::Down { .. })
    }

    /// Whether the signal only creates or removes a link or a monitor, so that the end of its session makes it pointless.
    pub(crate) const fn only_changes_bond(&self) -> bool {
        match self {
            Self::Link { .. }
            | Self::Unlink { .. }
            | Self::UnlinkAck { .. }
            | Self::Monitor { .. }
            | Self::Demonitor { .. } => true,
            Self::Exit { .. }
            | Self::Stop { .. }
            | Self::Drain(_)
            | Self::Kill
            | Self::Down { .. } => false,
        }
    }

    /// Whether this signal supersedes an earlier one to the same actor, because both create or remove the receiver's
    /// half of the same link.
    pub(crate) fn replaces(&self, earlier: &Self) -> bool {
        let is_of_link = |signal: &Self| matches!(signal, Self::Link { .. } | Self::Unlink { .. });
        is_of_link(self) && is_of_link(earlier)
    }

    /// The signal that the sender gets back if the receiver does not exist or cannot be reached.
    pub(crate) fn bounced(self, to: &AnyPid, reason: ExitReason) -> Option<(AnyPid, Self)> {
        match self {
            Self::Link { from } => {
                Some((from, Self::Exit { from: to.clone(), reason, linked: true }))
            }
            Self::Monitor { watcher, monitor } => {
                Some((watcher, Self::Down { monitor, target: to.clone(), reason }))
            }
            Self::Unlink { from, unlink } => {
                Some((from, Self::UnlinkAck { from: to.clone(), unlink }))
            }
            Self::UnlinkAck { .. }
            | Self::Exit { .. }
            | Self::Stop { .. }
            | Self::Drain(_)
            | Self::Kill
            | Self::Demonitor { .. }
            | Self::Down { .. } => None,
        }
    }
}
