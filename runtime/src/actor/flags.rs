//! The properties of an actor type that programs do not set by hand.

/// The value of `Actor::TYPE_FLAGS`. Write a condition as `if const { A::TYPE_FLAGS.is_durable }`, so that the compiler generates no
/// code for the other branch.
#[derive(Debug, Clone, Copy)]
pub struct Flags {
    /// Whether the actor runs on the node's service thread, and its messages and replies use the service lane. Such an
    /// actor keeps running even if the application blocks all of its own threads. Its `init` must not await, and its
    /// handlers must not block. Its messages are not ordered with signals, and its replies are not ordered with
    /// anything. The tasks and timers of its `Cx` still run on the application's threads.
    pub on_service_thread: bool,
    /// Whether this is one of the library's own actor types, whose protocols retry lost messages and failed calls. Its
    /// problems are reported as internal, and its timings are left out of the metrics. `#[actor(built_in = true)]` sets this.
    pub is_built_in: bool,
    /// Whether a stop takes effect at the next await point, like an exit signal, instead of after the current message.
    /// This is for an actor that performs a single job.
    pub stop_kills: bool,
    /// Whether `Actor::reply_of` returns the reply handle of every call.
    pub exposes_replies: bool,
    /// Whether the handlers that take `&mut self` call `note_changing_message`.
    pub reports_changes: bool,
    /// Whether neither the actor nor an interface of it can be reached from another node.
    pub is_local_only: bool,
    /// Whether `Actor::defers_reply` holds for any message.
    pub defers_replies: bool,
    /// Whether the future of `Actor::init` is ready at its first poll.
    pub has_sync_init: bool,
    /// Whether this is a durable actor. `#[actor(durable = Strict)]` sets this.
    pub is_durable: bool,
}

impl Flags {
    /// The flags of an actor that is written by hand.
    pub const NONE: Self = Self {
        on_service_thread: false,
        is_built_in: false,
        stop_kills: false,
        exposes_replies: false,
        reports_changes: false,
        is_local_only: false,
        defers_replies: false,
        has_sync_init: false,
        is_durable: false,
    };
}
