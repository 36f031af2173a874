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
use crate::remote::wire::Header;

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
pub(super) fn admit(
    Source { node, from: peer }: Source<'_>,
    callee: &str,
    header: &Header,
) -> bool {
    use Header as H;
    let here = node.name().clone();
    let answer = match *header {
        H::Call { to, .. } if node.whereis(callee).is_some_and(|it| it.serial() == to) => {
            return true;
        }
        // A call to an earlier instance of the callee is expected, and is not counted.
        H::Call { to, call, .. } if node.cell(to).is_none() => {
            node.refuse_call(peer, to, call);
            return false;
        }
        H::WhereIs { ref name, .. } if name == callee => return true,
        _ if is_answer(header) || is_about_sender(header) => return true,
        H::Call { call, .. } | H::WhereIs { call, .. } => {
            Some(H::ReplyError { call, error: CallError::NoProc })
        }
        H::Spawn(ref it) | H::SpawnChild(ref it, _) => {
            Some(H::SpawnFailed { call: it.call, error: SpawnError::NotAllowed(here) })
        }
        H::Run(ref it) => Some(H::RunFailed { call: it.call, error: RunError::NotAllowed(here) }),
        H::Link { from, to } => Some(H::Exit { from: to, to: from, reason: NoProc, linked: true }),
        H::Monitor { watcher, monitor, to } => {
            Some(H::Down { watcher, monitor, from: to, reason: NoProc })
        }
        _ => None,
    };
    let why = format_args!("this node admits only calls to {callee}");
    let problem = Problem::error("NotAdmitted", peer.instance().node.as_str(), &why);
    node.report_problem(problem.described("refused a message or signal from a peer"));
    if let Some(answer) = answer {
        peer.send_notice(LaneKey::of_sender(), &answer);
    }
    false
}

/// Whether the envelope is ignored unless this node has made the matching request, link or monitor.
const fn is_answer(header: &Header) -> bool {
    use Header as H;
    matches!(header, H::Reply { .. } | H::ReplyError { .. } | H::HandlerError { .. })
        || matches!(header, H::Spawned { .. } | H::SpawnFailed { .. } | H::RunFailed { .. })
        || matches!(header, H::Down { .. } | H::Exit { linked: true, .. } | H::UnlinkAck { .. })
}

/// Whether the envelope concerns only its sender's session, calls and bonds.
const fn is_about_sender(header: &Header) -> bool {
    use Header as H;
    matches!(header, H::Pause { .. } | H::Resume { .. } | H::Cancel { .. } | H::Flush { .. })
        || matches!(header, H::Leaving | H::Stopping { .. } | H::Farewell { .. })
        || matches!(header, H::Unlink { .. } | H::Demonitor { .. })
}
