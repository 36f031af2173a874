//! The parts of an actor type or a function that nodes compare. The schema lock of `starlings-testing` records them.

use std::any::type_name;

use crate::actor::{Remote, Spawnable};
use crate::function::RemoteFunction;
use crate::node::types::init_of;
use crate::remote::fingerprint::{Checks, Positional, Signature};
use crate::remote::wire::{Check, MethodKey};

/// An actor type or a function, as other nodes see it.
#[derive(Debug, Clone)]
pub struct Interface {
    /// Its wire name.
    pub name: &'static str,
    /// The name of its Rust type.
    pub rust_name: &'static str,
    /// The requests that other nodes can make.
    pub operations: Vec<Operation>,
}

/// One request that other nodes can make.
#[derive(Debug, Clone, Copy)]
pub struct Operation {
    /// Which request it is.
    pub kind: OperationKind,
    /// The fingerprint by which the request is addressed.
    pub key: MethodKey,
    /// The second fingerprint, which covers the fields that the key misses.
    pub check: Check<'static>,
    /// The argument and reply types, or `None` if the trait is implemented by hand.
    pub signature: Option<&'static Signature>,
    /// Set for a method of an actor with `evolve`.
    pub positional: Option<&'static Positional>,
}

/// See [`Operation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationKind {
    /// A spawn of the actor type.
    Spawn,
    /// A message for the method with this name.
    Method(&'static str),
    /// A call of the remote function.
    Run,
}

impl Interface {
    /// The methods of an actor type.
    #[must_use]
    pub fn of<A: Remote>() -> Self {
        let operations = A::methods().iter().enumerate().map(|(index, method)| Operation {
            kind: OperationKind::Method(method.name),
            key: method.key,
            check: Checks::method(A::checks(), index),
            signature: A::checks().and_then(|checks| checks.method_signature(index)),
            positional: Checks::positional(A::checks()).get(index),
        });
        Self { name: A::NAME, rust_name: type_name::<A>(), operations: operations.collect() }
    }

    pub(crate) fn of_spawnable<A: Spawnable>() -> Self {
        let mut interface = Self::of::<A>();
        let init = init_of::<A>();
        interface.operations.push(Operation {
            kind: OperationKind::Spawn,
            key: init.key,
            check: init.check,
            signature: A::checks().and_then(Checks::init_signature),
            positional: None,
        });
        interface
    }

    /// The arguments and the output of a function.
    #[must_use]
    pub fn of_function<F: RemoteFunction>() -> Self {
        let run = Operation {
            kind: OperationKind::Run,
            key: F::key(),
            check: Checks::method(F::checks(), 0),
            signature: F::checks().and_then(|checks| checks.method_signature(0)),
            positional: None,
        };
        Self { name: F::NAME, rust_name: type_name::<F>(), operations: vec![run] }
    }
}
