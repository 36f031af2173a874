//! For the extensions that add settings to the builder, or that treat hidden nodes differently.

use starlings_runtime::internal::forward_to;

use crate::NodeBuilder;
pub use crate::builder::{listens_as_member, share_a_cookie};

#[forward_to(NodeBuilder)]
pub trait NodeBuilderForExtensions {
    fn extension<T: Send + Sync + 'static>(self, value: T) -> Self;
}
