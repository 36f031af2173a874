//! Which type each topic has on one node, for as long as a handle to the topic exists.

use std::any::{TypeId, type_name};
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::internal::ordered::OrdMap;

use crate::TopicError;
use crate::proto::name::Name;

/// The types of the topics that are in use.
#[derive(Debug, Default)]
pub(crate) struct Types(Mutex<OrdMap<Name, Used>>);

#[derive(Debug)]
struct Used {
    id: TypeId,
    name: &'static str,
    claims: usize,
}

/// Reserves a topic for one type until it is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    types: Arc<Types>,
    pub(crate) topic: Name,
    pub(crate) type_name: &'static str,
}

impl Types {
    pub(crate) fn claim<T: 'static>(self: &Arc<Self>, topic: Name) -> Result<Claim, TopicError> {
        let (id, name) = (TypeId::of::<T>(), type_name::<T>());
        let mut types = self.0.lock();
        let used = types.entry(topic.clone()).or_insert(Used { id, name, claims: 0 });
        if used.id != id {
            let topic = topic.as_str().to_owned();
            return Err(TopicError::WrongType { topic, used: used.name, requested: name });
        }
        used.claims += 1;
        Ok(Claim { types: Arc::clone(self), topic, type_name: name })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut types = self.types.0.lock();
        match types.get_mut(&self.topic) {
            Some(used) if used.claims > 1 => used.claims -= 1,
            Some(_) | None => drop(types.remove(&self.topic)),
        }
    }
}
