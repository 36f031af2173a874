//! Keeps a supervisor's claims in step with its state machine. The driver calls this module around each input.
//!
//! A supervisor has up to three kinds of *claim* for each child:
//! - A *reservation* holds an address of a child that is running or is going to start. The reservations of an exited
//!   supervisor below are *inherited*: this supervisor holds them until its child has restarted.
//! - An *assignment* counts a child towards the node on which it was placed.
//! - A *candidacy* enters this supervisor in the election of who runs a singleton.
//!
//! A singleton has *finished* if it has exited by itself and is not to be restarted, so no standby may take over.

use crate::actor::context::Cx;
use crate::proto::supervision::{ChildKey, Input, Output};
use crate::supervisor::Supervisor;
use crate::supervisor::child_record::ChildRecord;

impl Supervisor {
    /// Makes the updates that need the state from before `input`. `child` is the one that the input refers to.
    pub(super) fn update_claims_before_input(&mut self, child: Option<ChildKey>, input: &Input) {
        self.inherit_reservations(input);
        self.note_planned_stop(child, input);
    }

    /// Updates the claims to match the new state, before the outputs are performed. `child` is the one that the input
    /// referred to.
    pub(super) fn update_claims_after_input(
        &mut self,
        child: Option<ChildKey>,
        outbox: &[Output],
        cx: &Cx<Self>,
    ) {
        // The next placement must not count a child that is no longer active.
        if let Some(key) = child
            && !self.is_active(key)
        {
            self.release_assignment(key);
        }

        // Announce a finish early, because it is published through the candidacy, which the next step might withdraw.
        for output in outbox {
            if let Output::Finished { key } = output {
                self.announce_finished(*key);
            }
        }

        // Withdraw before stopping children, so that standbys on other nodes do not wait for a supervisor that is
        // giving up.
        self.withdraw_candidacy_if_unwanted(child);
        if let Some(key) = child {
            self.update_reservations(key, cx.node());
        }
    }

    /// Reserves the addresses of a child that is about to start.
    ///
    /// `update_claims_after_input` also updates reservations, but for the child that the input referred to. An input may
    /// start a different child, or refer to none, as when a backoff ends.
    pub(super) fn update_claims_before_start(&mut self, key: ChildKey, cx: &Cx<Self>) {
        self.update_reservations(key, cx.node());
    }

    /// Whether a successful start of this child may update an election, or release inherited reservations.
    pub(super) fn is_start_relevant_to_claims(&self, key: ChildKey) -> bool {
        self.affects_election(key)
            || self.records.get(&key).is_some_and(ChildRecord::has_inherited_reservations)
    }

    /// Releases everything that the supervisor holds for a child that has been removed.
    ///
    /// The exception is the candidacy of a finished singleton, which announces the finish to the standbys. For an initial
    /// child, it stays. For a child that was added later, it stays only until all candidates know of the finish.
    pub(super) fn forget_child(&mut self, key: ChildKey, cx: &Cx<Self>) {
        if !self.has_finished(key) {
            self.withdraw_candidacy(key);
        }
        self.release_assignment(key);

        if let Some(mut record) = self.records.remove(&key) {
            self.remove_from_unit(key, &record.spec, cx);
            self.cancel_reservations(key, &mut record);
            record.discard(cx.pid().any());
        }

        // This comes last, because it applies only to a child whose record is gone.
        self.withdraw_candidacy_if_finish_is_known(key, cx.node());
    }
}
