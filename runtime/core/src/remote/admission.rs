//! Restricts what peers may do on a node that does not trust them, such as the outer node of a job gateway.
//!
//! Invariant: on such a node, a peer can call one actor, and can answer the node's own requests. No other envelope reaches
//! an actor. A refused request is answered, so its sender does not wait, and the session continues.

use crate::error::{CallError, SpawnError};
use crate::function::error::RunError;
use crate::node::Node;
use crate::node::problems::Problem;
use crate::reason::ExitReason::NoProc;
use crate::remote::carrier::LaneKey;
use crate::remote::decoding::Source;
use crate::remote::wire::Header as H;

impl Node {
    /// Lets peers do nothing on this node but look up this local name, and call the actor that has it. The restriction
    /// applies to open sessions too, and lasts until the node shuts down. Only the first call has an effect.
    #[doc(hidden)]
    pub fn admit_only_calls_to(&self, name: &'static str) {
        let _ = self.only_callee().set(name);
    }
}

/// Decides on an envelope for a node that admits only calls to `callee`. A refused one is counted and answered.
#[expect(clippy::wildcard_enum_match_arm, reason = "a new kind of envelope must be refused")]
pub(super) fn admit(Source { node, from: peer }: Source<'_>, callee: &str, header: &H) -> bool {
    let here = || node.name().clone();
    let answer = match *header {
        H::WhereIs { ref name, .. } if name == callee => return true,
        H::Call { to, .. } if node.whereis(callee).map(|it| it.serial()) == Some(to) => {
            return true;
        }
        _ if is_harmless(header) => return true,
        H::Call { call, .. } | H::WhereIs { call, .. } => {
            Some(H::ReplyError { call, error: CallError::NoProc })
        }
        H::Spawn(ref it) | H::SpawnChild(ref it, _) => {
            Some(H::SpawnFailed { call: it.call, error: SpawnError::NotAllowed(here()) })
        }
        H::Run(ref it) => Some(H::RunFailed { call: it.call, error: RunError::NotAllowed(here()) }),
        H::Link { from, to } => Some(H::Exit { from: to, to: from, reason: NoProc, linked: true }),
        H::Monitor { watcher, monitor, to } => {
            Some(H::Down { watcher, monitor, from: to, reason: NoProc })
        }
        _ => None,
    };
    // Calls to an earlier instance of the callee are expected.
    if !matches!(*header, H::Call { to, .. } if node.cell(to).is_none()) {
        let problem = Problem::error("NotAdmitted", peer.instance().node.as_str(), &callee);
        node.report_problem(problem.described("refused a peer, which may call only one actor"));
    }
    answer.iter().for_each(|answer| peer.send_notice(LaneKey::of_sender(), answer));
    false
}

/// Whether the envelope is an answer, which is ignored unless this node has asked for it, or concerns only its sender.
const fn is_harmless(header: &H) -> bool {
    matches!(header, H::Reply { .. } | H::ReplyError { .. } | H::HandlerError { .. })
        || matches!(header, H::Spawned { .. } | H::SpawnFailed { .. } | H::RunFailed { .. })
        || matches!(header, H::Down { .. } | H::Exit { linked: true, .. } | H::UnlinkAck { .. })
        || matches!(header, H::Pause { .. } | H::Resume { .. } | H::Cancel { .. } | H::Flush { .. })
        || matches!(header, H::Leaving | H::Stopping { .. } | H::Farewell { .. })
        || matches!(header, H::Unlink { .. } | H::Demonitor { .. })
}
