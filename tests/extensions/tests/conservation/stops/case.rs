//! The kinds of stop and of load, and the times that go with them.

use std::time::Duration;

use starlings_conservation::{Address, Clock, Random};
use starlings_fixtures::{DEADLINE, ms, secs};

/// Stages 0 and 1 pass an item back and forth, so that no order of stopping suits them, and then pass it to this one.
pub(super) const LAST_STAGE: usize = 2;

/// The stage that hangs, if the load says so.
pub(super) const HANGING_STAGE: usize = 0;

/// How long an idle owner stays active before its stop begins.
pub(super) const IDLE_TIME: Duration = secs(1);

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) stop: Stop,
    pub(super) address: Address,
    pub(super) load: Load,
    pub(super) clock: Clock,
    pub(super) first_to_start: usize,
    /// The time from the first item to the stop.
    pub(super) head_start: Duration,
    /// Each stage has a linked helper, which its `terminate` calls.
    pub(super) has_helpers: bool,
    pub(super) has_idle_streams: bool,
    /// Periodic timers send casts, so often that some stage is always in a handler.
    pub(super) has_timers: bool,
    /// A call is under way, whose task outlasts the items and then calls the last stage, unless that stage has the call.
    pub(super) has_request: bool,
    pub(super) has_bystander: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stop {
    /// Only stage 0 is drained. It refuses new messages, so items do not return to it.
    Actor,
    Owner,
    CrashOfOwner,
    IdleOwner,
    PassivationOfOwner,
    SupervisorOfOwner,
    Supervisor,
    NodeWithoutDrain,
    Node,
    /// A node of the runner shuts down within the time that SIGTERM leaves it.
    Service,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Load {
    None,
    Finite,
    /// Finite work, whose last steps leave items in a `cx.stream`. Each stage also reads a periodic stream.
    Backlogs,
    /// Finite work for a last stage that crashes during the stop, and backs off while its `Ref` holds the items.
    Restart,
    /// Finite work, for which the stop has only one second.
    Hurried,
    EndlessMessages,
    EndlessStreams,
    HangingHandler,
    HangingTerminate,
}

impl Stop {
    pub(super) fn addresses(self) -> Vec<Address> {
        if self == Self::Actor {
            return vec![Address::Pid, Address::LocalName, Address::Child, Address::OwnedChild];
        }

        let mut addresses = Address::ALL.to_vec();
        if self.is_of_owner() {
            addresses.retain(|address| *address != Address::Key);
        }
        addresses
    }

    pub(super) fn other_loads(self) -> &'static [Load] {
        if self == Self::IdleOwner {
            return &[Load::None, Load::Backlogs, Load::Restart, Load::HangingTerminate];
        }
        &[
            Load::None,
            Load::Backlogs,
            Load::Restart,
            Load::Hurried,
            Load::EndlessMessages,
            Load::EndlessStreams,
            Load::HangingHandler,
            Load::HangingTerminate,
        ]
    }

    pub(super) fn is_of_owner(self) -> bool {
        !self.is_of_node() && !matches!(self, Self::Actor | Self::Supervisor)
    }

    pub(super) fn is_of_node(self) -> bool {
        matches!(self, Self::NodeWithoutDrain | Self::Node | Self::Service)
    }
}

impl Load {
    pub(super) fn is_finite(self) -> bool {
        matches!(self, Self::None | Self::Finite | Self::Backlogs | Self::Restart)
    }
}

impl Case {
    pub(super) fn new(stop: Stop, address: Address, load: Load, clock: Clock, seed: u64) -> Self {
        let mut random =
            Random(seed << 24 | (stop as u64) << 16 | (address as u64) << 8 | load as u64);
        Self {
            stop,
            address,
            load,
            clock,
            first_to_start: random.pick(&[0, 1, LAST_STAGE]),
            head_start: ms(random.pick(&[0, 0, 1, 20])),
            has_helpers: random.below(2) == 0,
            // An actor that owes a reply is not passivated, and a stream that it reads may feed one that it serves.
            has_idle_streams: random.below(2) == 0
                && stop != Stop::IdleOwner
                && load != Load::Backlogs,
            has_timers: random.below(2) == 0 && !matches!(load, Load::Backlogs | Load::Restart),
            has_request: random.below(2) == 0 && load == Load::Finite,
            has_bystander: random.below(3) > 0
                && matches!(stop, Stop::Node | Stop::Service)
                && clock == Clock::Virtual,
        }
    }

    pub(super) fn node_names(self) -> &'static [&'static str] {
        let has_remote_caller =
            self.has_bystander || (self.stop.is_of_node() && self.address == Address::Pid);
        if has_remote_caller || self.has_successors() || self.address == Address::PlacedChild {
            &["home", "other"]
        } else {
            &["home"]
        }
    }

    pub(super) fn has_owner(self) -> bool {
        self.stop.is_of_owner() || self.address == Address::OwnedChild
    }

    /// Whether the other node takes the stages over.
    pub(super) fn has_successors(self) -> bool {
        self.address.passes_mailbox_on() && !self.has_owner()
    }

    /// Whether the stop waits for the stages' mailboxes.
    pub(super) fn drains(self) -> bool {
        self.has_owner() || !matches!(self.stop, Stop::Supervisor | Stop::NodeWithoutDrain)
    }

    pub(super) fn crashes(self, stage: usize) -> bool {
        // A node that has begun to stop its actors starts none.
        let is_awaited = self.drains()
            && !matches!(self.stop, Stop::Actor | Stop::NodeWithoutDrain)
            && !self.has_successors();
        stage == LAST_STAGE && self.load == Load::Restart && !self.address.is_fixed() && is_awaited
    }

    pub(super) fn hangs(self, stage: usize) -> bool {
        stage == HANGING_STAGE && matches!(self.load, Load::HangingHandler | Load::HangingTerminate)
    }

    /// How long a stage works on an item. Finite work takes about 25 times as long.
    pub(super) fn step_time(self) -> Duration {
        if self.clock == Clock::Real {
            ms(4)
        } else if self.load == Load::Hurried && self.stop.is_of_node() {
            // A stop interrupts no handler, so one of each stage must fit into the reserve.
            ms(50)
        } else {
            ms(100)
        }
    }

    /// The `shutdown` time of each stage.
    pub(super) fn shutdown_time(self) -> Duration {
        if self.load == Load::Hurried && !self.stop.is_of_node() {
            secs(1)
        } else {
            self.clock.step_limit()
        }
    }

    /// How long a draining node that has work accepts calls.
    pub(super) fn admission_time(self) -> Duration {
        let mut work_time = self.deadline() * 2 / 3;
        if self.stop == Stop::Node {
            work_time = work_time.min(self.drain_time());
        }
        work_time - secs(5).min(work_time / 2)
    }

    /// The drain time of a node without the runner.
    pub(super) fn drain_time(self) -> Duration {
        2 * self.clock.step_limit()
    }

    /// The time within which the stop must end.
    pub(super) fn deadline(self) -> Duration {
        if self.clock == Clock::Real {
            DEADLINE
        } else if self.stop.is_of_node() {
            if self.load == Load::Hurried { secs(1) } else { secs(27) }
        } else if self.stop == Stop::Actor {
            self.shutdown_time()
        } else {
            // The stages drain together, and at most one of them hangs afterwards.
            2 * self.shutdown_time() + secs(1)
        }
    }
}
