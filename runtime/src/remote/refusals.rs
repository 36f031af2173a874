//! Reports the messages that one of two builds cannot read, on the node that finds out.

use std::fmt::Display;

use crate::codec::by_name;
use crate::codec::definition::Definition;
use crate::diagnostics::log_limit::LogRate;
use crate::diagnostics::problems::Problem;
use crate::error::CastError;
use crate::message::erased::ActorType;
use crate::node::Node;
use crate::remote::decoding::Source;
use crate::remote::delivery::EncodedMessage;
use crate::remote::peer::Peer;

/// How much of the name of an unknown method is logged.
const METHOD_CHARS_MAX: usize = 64;

impl Node {
    /// Counts and logs a spawn or a function call whose arguments cannot be decoded.
    #[cold]
    pub(crate) fn report_bad_arguments(&self, name: &str, method: &str, from: &Peer, why: &str) {
        self.count_bad_arguments(name, from, &why);
        self.warn_of_unreadable(name, method, from, &why);
    }

    /// Counts a request that cannot be decoded. A cast counts as a lost message instead.
    #[cold]
    pub(super) fn count_bad_arguments(&self, name: &str, from: &Peer, why: &dyn Display) {
        let text = format_args!("sent by {}: {why}", from.instance().node);
        let problem = Problem::error("BadArguments", name, &text);
        self.report_problem(
            problem.described("the arguments of a call, a spawn or a function cannot be decoded"),
        );
    }

    fn warn_of_unreadable(&self, actor: &str, method: &str, from: &Peer, reason: &dyn Display) {
        let subject = format!("{actor} {method}");
        if let Some(line) = self.admit_log_line(LogRate::CONDITION, "unreadable message", &subject)
        {
            tracing::warn!(node = %self.name(), peer = %from.instance().node, actor, method, %reason, omitted = line.omitted,
                "refused a message that this build cannot read");
        }
    }
}

impl Source<'_> {
    /// Logs a cast or a call that cannot be decoded.
    #[cold]
    pub(super) fn warn_of_unreadable(
        self,
        actor: &ActorType,
        message: EncodedMessage<'_>,
        reason: &dyn Display,
    ) {
        let own = actor.resolve(message).and_then(|found| {
            Some((found.method_list.methods)().get(found.resolved.index)?.name.to_owned())
        });
        let method = own.or_else(|| {
            let definition = by_name::split_definition(message.payload).1?;
            // The peer has chosen this text, so it is shortened.
            Some(Definition::decode(definition)?.method.chars().take(METHOD_CHARS_MAX).collect())
        });
        let method = method.as_deref().unwrap_or("unknown");
        self.node.warn_of_unreadable((actor.name)(), method, self.from, reason);
    }
}

impl Peer {
    /// Returns the error for a message that this peer would refuse. It is also logged, since many programs ignore the result of
    /// a cast.
    #[cold]
    pub(crate) fn cannot_read(&self, actor: &str, method: &str, reason: &str) -> CastError {
        let (peer, subject) = (&self.instance().node, format!("{actor} {method}"));
        if let Some(node) = self.owner()
            && let Some(line) =
                node.admit_log_line(LogRate::CONDITION, "unsendable message", &subject)
        {
            tracing::warn!(node = %node.name(), %peer, actor, method, reason, omitted = line.omitted,
                "refused to send a message that the peer's build cannot read");
        }
        CastError::BadMessage(format!(
            "`{method}` of {actor} has a different schema on {peer}: {reason}"
        ))
    }
}
