//! For jobs: workers that outlast a drain, and the calls of reminders.

use std::sync::Weak;

use serde::de::DeserializeSeed;
use starlings_macros::forward_to;

use crate::codec::Form;
use crate::node::progress::Phase;
use crate::routing::detour::Detour;
use crate::{Actor, Cx, Node, Ref, Referable, Referent, Spawn};

#[forward_to(Node)]
pub trait NodeForJobs {
    fn is_past_requests(&self, latest: Phase) -> bool;
    fn read_seeded<T>(
        &self,
        seed: impl for<'de> DeserializeSeed<'de, Value = T> + Copy,
        bytes: &[u8],
        form: Form,
    ) -> Result<T, String>;
    fn admit_only_calls_to(&self, name: &'static str);
}

#[forward_to(Cx<A>)]
pub trait CxForJobs<A: Actor> {
    fn serve_until_stopped(&self);
}

#[forward_to(Ref<A>)]
pub trait RefForJobs<A: ?Sized + Referent<Actor: Referable>>: Sized {
    fn without_deadline(this: Self) -> Option<Self>;
    fn with_detour(this: &Self, detour: Weak<dyn Detour>) -> Self;
}

#[forward_to(Spawn<A>)]
pub trait SpawnForJobs<A: Actor> {
    fn stopped_by_owner(self) -> Self;
}
