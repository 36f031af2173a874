//! The events in the worker's life. Each fails unless it has really happened.

use std::time::Duration;

use starlings::prelude::*;
use starlings_fixtures::{DEADLINE, ms, secs};
use tokio::time::sleep;

use crate::addresses::{Address, NAME, add_standby};
use crate::case::{Clock, Run, Step, wait_until, within};
use crate::keys;
use crate::ledger::Phase;
use crate::worker::{ExitBy, PlannedExit, Start};

/// Longer than the 30 s after which a cast expires if nobody supervises its actor.
pub const BEYOND_EXPIRY: Duration = secs(40);

/// What happens to the worker while the senders are at work.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Event {
    /// The worker continues. A flood lasts until all senders have finished, so it must not starve them.
    Nothing,
    /// The worker panics.
    Crash,
    /// After a crash, `init` fails for a short time.
    FailingRestart,
    /// After a crash, `init` hangs until its timeout, and the next attempt takes long.
    HangingRestart,
    /// After a crash, `init` fails for [`BEYOND_EXPIRY`].
    LongOutage,
    /// After a crash, `init` fails until the child is removed.
    Removal,
    /// After a crash, `init` fails until the supervisor gives up.
    GivingUp,
    /// The worker passivates itself.
    Passivation,
    /// The worker moves to another node.
    Move,
}

impl Event {
    pub(crate) fn applies_to(self, address: Address) -> bool {
        match self {
            Self::Nothing | Self::Crash => true,
            Self::FailingRestart | Self::HangingRestart | Self::LongOutage => !address.is_fixed(),
            Self::Removal | Self::GivingUp => {
                !address.is_fixed() && !matches!(address, Address::OwnedChild | Address::Key)
            }
            Self::Passivation => address.passes_mailbox_on(),
            Self::Move => address.passes_mailbox_on() || address == Address::Group,
        }
    }

    /// Whether the worker is left without a supervisor.
    pub(crate) fn ends_supervision(self) -> bool {
        matches!(self, Self::Removal | Self::GivingUp)
    }
}

impl Run<'_> {
    /// Releases the held worker into the event, and returns when the event is over.
    pub(crate) async fn perform_event(&mut self) -> Step {
        let short = if self.case.clock == Clock::Virtual { secs(2) } else { ms(50) };
        match self.case.event {
            Event::Nothing => {
                self.release().await;
                within("the senders finish under pressure", self.senders.finish_rounds()).await?;
                self.end_floods().await;
                Ok(())
            }
            Event::Crash => self.exit(ExitBy::Panic).await,
            Event::FailingRestart => self.outage(Start::Fails, short).await,
            Event::HangingRestart => {
                self.outage(Start::Hangs, self.case.clock.step_limit() + short).await
            }
            Event::LongOutage => self.outage(Start::Fails, BEYOND_EXPIRY).await,
            Event::Removal => {
                self.begin_outage(Start::Fails).await?;
                sleep(short).await;
                self.senders.begin_round();
                self.random.pause().await;
                self.supervisor().terminate_child(NAME.into()).await.unwrap().unwrap();
                self.supervisor().delete_child(NAME.into()).await.unwrap().unwrap();
                self.expect_dead_letters().await
            }
            Event::GivingUp => {
                let down = self.nodes.home().monitor(&self.supervisor());
                self.begin_outage(Start::Fails).await?;
                within("the supervisor gives up", down).await?;
                self.expect_dead_letters().await
            }
            Event::Passivation => self.exit(ExitBy::Passivation).await,
            Event::Move => self.move_away().await,
        }
    }

    async fn outage(&mut self, start: Start, time: Duration) -> Step {
        self.begin_outage(start).await?;
        sleep(time).await;
        self.senders.begin_round();
        self.random.pause().await;
        self.shared.start.send_replace(Start::Succeeds);
        Ok(())
    }

    async fn begin_outage(&mut self, start: Start) -> Step {
        self.shared.start.send_replace(start);
        self.exit(ExitBy::Panic).await?;
        wait_until("a restart goes wrong", || self.shared.ledger.lock().bad_starts > 0).await
    }

    /// The queued casts must not wait for their expiry, unless another supervisor could provide an instance.
    async fn expect_dead_letters(&self) -> Step {
        sleep(secs(1)).await;
        let has_letters = self.nodes.0.iter().any(|node| node.counters().read().undeliverable > 0);
        if has_letters || matches!(self.case.address, Address::ClusterName | Address::Group) {
            return Ok(());
        }
        Err("the queued casts did not become dead letters when supervision ended".to_owned())
    }

    /// Lets the worker exit in one of its next messages.
    async fn exit(&mut self, by: ExitBy) -> Step {
        let at_count = self.shared.ledger.lock().handled.len() + self.random.below(8) as usize;
        *self.shared.planned_exit.lock() = Some(PlannedExit { at_count, by });
        self.release_until_exit().await
    }

    async fn move_away(&mut self) -> Step {
        let (home, supervisor) = (self.nodes.home().clone(), self.supervisor());
        let (case, other, first) = (self.case, self.nodes.other().clone(), self.first.clone());
        let moving = self.nodes.home().task(async move {
            if case.address == Address::Group {
                tokio::join!(home.drain(&first, DEADLINE), add_standby(case, &other));
            } else if case.address == Address::Key {
                keys::evacuate(&home).await;
            } else {
                supervisor.terminate_child(NAME.into()).timeout(DEADLINE).await.unwrap().unwrap();
            }
        });
        self.release_until_exit().await?;
        within("the move ends", moving).await?.unwrap();

        let has_moved = || self.shared.ledger.lock().instances.contains(self.nodes.other().name());
        wait_until("the worker starts on the other node", has_moved).await
    }

    async fn release_until_exit(&mut self) -> Step {
        let down = self.nodes.home().monitor(&self.first);
        self.release().await;
        within("the first instance exits", down).await?;
        self.shared.ledger.lock().phase = Phase::Exited;

        self.senders.begin_round();
        self.random.pause().await;
        self.end_floods().await;
        Ok(())
    }

    async fn release(&mut self) {
        self.senders.begin_round();
        self.random.pause().await;
        self.shared.is_held.send_replace(false);
    }

    fn supervisor(&self) -> Pid<Supervisor> {
        self.deployment.supervisor.clone().unwrap()
    }
}
