//! The items that the code of the macros names. They change together with the macros, so do not use them by hand.

pub use crate::actor::changes::{note_changing_message, note_own_change};
pub use crate::actor::context::{before_answer, note_info_method};
pub use crate::actor::flags::Flags;
pub use crate::actor::{HoldsKey, returned};
pub use crate::call::reply::{AnyReply, encoded_reply, is_call_positional};
pub use crate::call::stream::{OpenStream, export_stream, import_stream, open_stream};
pub use crate::codec::by_name::rename_arguments;
pub use crate::codec::context::is_reply_named;
pub use crate::codec::fingerprint::{Checks, Shape, method_key_of};
pub use crate::codec::round_trip::RoundTrip;
pub use crate::codec::{nothing_left, positional};
pub use crate::compile_errors::unmarked::IsMessage;
pub use crate::diagnostics::unhandled::unhandled_info;
pub use crate::function::output::{JobOutput, NotSendable, Sendable};
pub use crate::function::{FunctionTrips, function_key_of};
pub use crate::hosting::effects::{HoldingEffects, refuse_commit};
pub use crate::interface::generated as interfaces;
pub use crate::remote::invoking::Invoker;
pub use crate::remote::travels::Travels;
pub use crate::routing::detour::BoxedReply;
pub use crate::routing::reference::Target;
pub use crate::routing::waiting_cast::CastTo;

/// For `#[hosted]`.
#[cfg(feature = "ractor")]
pub mod interop {
    pub use crate::interop::generated::*;
}
