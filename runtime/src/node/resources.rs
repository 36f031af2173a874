//! The values that a node provides to the `#[local]` parameters of actors, functions and jobs, one for each type.

use std::any::{Any, TypeId, type_name};
use std::fmt;

use super::Node;
use crate::ordered::{self, OrdMap};

#[derive(Default)]
pub(super) struct Resources(OrdMap<TypeId, Resource>);

struct Resource {
    type_name: &'static str,
    value: Box<dyn Any + Send + Sync>,
}

/// The error for a `#[local]` parameter whose type the node does not provide.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node does not provide a `{wanted}`: call `provide` with exactly this type on its builder; it provides {}",
    if provided.is_empty() { "nothing" } else { provided }
)]
pub struct NotProvided {
    wanted: &'static str,
    provided: String,
}

impl Resources {
    pub(crate) fn insert<T: Send + Sync + 'static>(&mut self, value: T) {
        let resource = Resource { type_name: type_name::<T>(), value: Box::new(value) };
        self.0.insert(TypeId::of::<T>(), resource);
    }

    fn find(&self, id: TypeId, wanted: &'static str) -> Result<&dyn Any, NotProvided> {
        match self.0.get(&id) {
            Some(resource) => Ok(&*resource.value),
            None => Err(NotProvided { wanted, provided: format!("{self:?}") }),
        }
    }
}

impl fmt::Debug for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names: Vec<_> = self.0.values().map(|it| format!("`{}`", it.type_name)).collect();
        ordered::sort(&mut names);
        f.write_str(&names.join(", "))
    }
}

/// # Resources
impl Node {
    /// Returns a clone of the value of this type that was passed to `provide` on the node's builder.
    ///
    /// A `#[local]` parameter of `init`, of a remote function or of a job receives the same value.
    ///
    /// # Errors
    /// Fails if the node has no value of exactly this type.
    #[doc(alias("resource", "dependency injection"))]
    pub fn provided<T: Clone + 'static>(&self) -> Result<T, NotProvided> {
        match self.0.resources.find(TypeId::of::<T>(), type_name::<T>())?.downcast_ref::<T>() {
            Some(value) => Ok(value.clone()),
            None => unreachable!("the key is its type"),
        }
    }

    /// Checks that the node provides what its spawnable types and its functions need.
    pub(crate) fn check_provided(&self) -> Result<(), NotProvided> {
        self.0.types.check_provided(self)
    }
}
