//! For `starlings-testing`: a simulated platform, test doubles, and the schemas that the schema lock compares.

use starlings_macros::forward_to;

pub use crate::codec::definition::Definition;
pub use crate::codec::definition::comparison::{Comparison, Obstacle};
pub use crate::codec::fingerprint::{Outline, Shape, Signature, make_up_values};
pub use crate::platform::{ScheduledTask, SimulatedFile, Simulator, TaskOrigin};
pub use crate::remote::interface::{Interface, Operation, OperationKind};
pub use crate::remote::sender::NumberedSenders;
use crate::{Actor, Node, Pid, Result, Wire};

#[forward_to(Node)]
pub trait NodeForSimulator {
    fn spawn_stand_in<A: Actor>(
        &self,
        receive: impl FnMut(A::Message) -> Result<()> + Send + 'static,
    ) -> Pid<A>;
}

#[forward_to(Wire<A>)]
pub trait WireForSimulator<A: Actor> {
    fn method_name(&self, message: &A::Message) -> Option<&'static str>;
}
