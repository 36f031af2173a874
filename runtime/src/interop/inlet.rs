//! The ractor actor behind an `ActorRef`. It converts messages for its outbox, and takes the hosted actor's place in ractor's
//! supervision tree.
//!
//! ractor's `stop` can carry the actor's text, but discards the relay's queue without a count. So when the actor exits, the
//! relay is drained, sends its supervisor the event itself, and unlinks before ractor says "Drained".

use std::any::type_name;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use ractor::actor::messages::BoxedState;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};

use super::directory::Directory;
use super::flush::flush_relays_to;
use super::keeper::{KILLED, SHUTDOWN};
use super::outbox::Outbox;
use super::relay::{Protocol, Relay};
use super::watch::{end_with_pid, signal_until_gone};
use super::{courier, roster};
use crate::diagnostics::log_limit::LogRate;
use crate::diagnostics::problems::Problem;
use crate::links::signal::Signal;
use crate::panics::catch_panic;
use crate::pid::AnyPid;
use crate::reason::{ExitClass, ExitReason};
use crate::remote::wire::DrainRequest;
use crate::scheduling::first::first;

const DRAIN: Signal = Signal::Drain(DrainRequest::FromOwningRef);

pub(super) struct Inlet<M: Protocol> {
    pub(super) relay: Relay<M>,
    /// The actor that is stopped, drained and killed with this relay.
    pub(super) owned: Option<AnyPid>,
}

impl<M: Protocol> Inlet<M> {
    fn outbox(&self) -> &Arc<Outbox<M::Host>> {
        &self.relay.outbox
    }

    /// Passes a holder's `stop` on to the owned actor, and returns that actor's exit reason.
    async fn stop_owned(&self, myself: &ActorCell, pid: &AnyPid) -> ExitReason {
        let node = &self.outbox().node;
        // The stop overrides the drain, which then only tells the host who is asking.
        let signals = [Signal::Stop { reason: ExitReason::Normal }, DRAIN];
        let stopping = signal_until_gone(node, pid, &signals);
        let Some(supervisor) = myself.try_get_supervisor() else { return stopping.await };

        // An exiting supervisor does not kill a child that is in `post_stop`, as this relay is while its actor may be stuck.
        let orphaned = async {
            // Without a timeout, `wait` cannot fail.
            let _ = supervisor.wait(None).await;
            signal_until_gone(node, pid, &[Signal::Kill]).await
        };
        first(stopping, orphaned).await
    }

    /// Passes a holder's `drain` on to the owned actor, and returns that actor's exit reason.
    async fn drain_owned(&self, pid: &AnyPid) -> ExitReason {
        let node = &self.outbox().node;
        flush_relays_to(node, pid).await;
        signal_until_gone(node, pid, &[DRAIN]).await
    }

    /// Gives the relay's supervisor the exit reason of the hosted actor. Returns the result of `post_stop`.
    fn exit_with(&self, myself: &ActorCell, reason: &ExitReason) -> Result<(), ActorProcessingErr> {
        let is_owner = self.owned.is_some();
        let text = match reason {
            ExitReason::Normal => None,
            ExitReason::Shutdown => Some(SHUTDOWN),
            reason if reason.class() == ExitClass::Stopped => reason.message(),
            // Programs rely on the failures that `actor_ref` reports, so only an owner reports them as ractor does.
            ExitReason::Killed if is_owner => Some(KILLED),
            ExitReason::Error(why) | ExitReason::Panic(why) if is_owner => {
                return Err(why.as_str().into());
            }
            ExitReason::Killed
            | ExitReason::NoProc
            | ExitReason::NoConnection
            | ExitReason::Panic(_)
            | ExitReason::Error(_)
            | ExitReason::Custom { .. } => return Err(reason.to_string().into()),
        };

        // The relay was drained, so ractor's own event would say "Drained".
        if let Some(supervisor) = myself.try_get_supervisor() {
            let (state, text) = (Some(BoxedState::new(())), text.map(str::to_owned));
            myself.notify_supervisor(SupervisionEvent::ActorTerminated(
                myself.clone(),
                state,
                text,
            ));
            myself.unlink(supervisor);
        }
        Ok(())
    }

    /// Gives the hosted actor an event of something that is linked under the relay. Events cannot travel to other nodes.
    async fn pass_on(&self, event: SupervisionEvent) {
        let Outbox { node, to, .. } = &**self.outbox();
        let described = event.to_string();
        if let Some(guest) = Directory::<M::Host, M>::of(node).guest_at(to)
            && courier::deliver(&guest, event).await
        {
            return;
        }

        let what = "a supervision event for an `ActorRef` did not reach its actor: link children to the actor's `myself`";
        let (kind, why) = (type_name::<M::Host>(), format!("{to}: {described}"));
        node.report_problem(Problem::loss("RactorEvent", kind, &why).described(what));
        if let Some(line) = node.admit_log_line(LogRate::BURST, what, kind) {
            tracing::warn!(node = %node.name(), kind, ?why, omitted = line.omitted, "{what}");
        }
    }
}

/// Whether `post_stop` runs because of `stop`, and not of `drain`. ractor tells that only by refusing a second `stop`.
fn was_stopped(myself: &ActorCell) -> bool {
    let stopping = pin!(myself.stop_and_wait(None, None));
    stopping.poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

impl<M: Protocol> Drop for Inlet<M> {
    /// ractor runs no hook for a kill. An owner that has started and has no end was killed.
    fn drop(&mut self) {
        self.outbox().lifeline.note_closed();

        let Some(pid) = self.owned.take() else { return };
        let Outbox { node, lifeline, .. } = &**self.outbox();
        if lifeline.work.actor().is_none() || lifeline.end().is_some() {
            return;
        }

        // If the relay is dropped with its runtime, this task never runs, and the actor lives on.
        let sender = node.clone();
        node.run(async move {
            signal_until_gone(&sender, &pid, &[Signal::Kill]).await;
        });
    }
}

#[cfg_attr(feature = "async-trait", ractor::async_trait)]
impl<M: Protocol> Actor for Inlet<M> {
    type Msg = M;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<M>, (): ()) -> Result<(), ActorProcessingErr> {
        let Outbox { node, lifeline, listed, .. } = &**self.outbox();
        lifeline.work.set_actor(myself.get_cell());
        listed.get_or_init(|| roster::add_relay(node, Arc::<Outbox<_>>::downgrade(self.outbox())));
        Ok(())
    }

    /// ractor links an actor after `pre_start`, and would not link one that has ended by then.
    async fn post_start(&self, _: ActorRef<M>, (): &mut ()) -> Result<(), ActorProcessingErr> {
        end_with_pid::<M>(self.outbox());
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<M>,
        message: M,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        self.outbox().lifeline.work.begin();
        match catch_panic(|| message.relay(&self.relay)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.outbox().report_unsent("", error),
            Err(panic) => self.outbox().report_panic(&panic),
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<M>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        let work = &self.outbox().lifeline.work;
        if let Some(event) = work.filter_event(event).await {
            work.begin();
            self.pass_on(event).await;
        }
        Ok(())
    }

    async fn post_stop(&self, myself: ActorRef<M>, (): &mut ()) -> Result<(), ActorProcessingErr> {
        let lifeline = &self.outbox().lifeline;
        lifeline.note_closed();
        if let Some(reason) = lifeline.end() {
            return self.exit_with(&myself, reason);
        }
        let Some(pid) = &self.owned else { return Ok(()) };

        let is_stop = was_stopped(&myself);
        let ending = async {
            let reason = if is_stop {
                self.stop_owned(&myself, pid).await
            } else {
                self.drain_owned(pid).await
            };
            // The actor had exited already, so only the relay's earlier monitor gets its reason.
            if reason == ExitReason::NoProc { lifeline.until_ended().await } else { reason }
        };
        let reason = first(ending, lifeline.until_ended()).await;
        lifeline.end_with(reason.clone());

        // As in ractor, the actor's own stop overrides a drain, but not a holder's stop. A failure overrides both.
        let is_own_stop = reason == ExitReason::Shutdown || reason.class() == ExitClass::Stopped;
        let keeps_holders_text =
            matches!(reason, ExitReason::Normal | ExitReason::NoProc) || (is_stop && is_own_stop);
        if keeps_holders_text { Ok(()) } else { self.exit_with(&myself, &reason) }
    }
}
