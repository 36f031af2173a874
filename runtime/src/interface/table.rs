//! The interfaces of an actor type, and the numbering of their methods.
//!
//! An actor's own methods come first, and then those of each interface in the order of `implements`. These indices stay on
//! their node: they identify a method in timings and guards.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use super::adapter::{Adapter, AdapterOf};
use super::{Implements, Referent};
use crate::actor::Actor;
use crate::actor::lifecycle::Core;
use crate::message::erased::{ActorType, RemoteMethods};
use crate::pid::AnyPid;
use crate::remote::delivery::EncodedMessage;
use crate::remote::evolving::Resolved;

/// One interface of one actor type.
pub struct Implementation {
    pub(crate) proxy: &'static ActorType,
    /// The index that the interface's first method has in the actor.
    pub(crate) first: usize,
    pub(crate) adapter: &'static dyn Adapter,
}

/// The method of an actor or of one of its interfaces that an encoded message is for.
pub(crate) struct Found<'a> {
    /// The list that has the method: the actor's own methods, or those of one interface.
    pub(crate) method_list: RemoteMethods,
    /// How many of the actor's methods are numbered before that list.
    pub(crate) methods_before: usize,
    /// The method, whose index counts from the start of that list.
    pub(crate) resolved: Resolved<'a>,
}

impl Implementation {
    /// Describes the interface `I` of `A`, whose methods are numbered from `first`.
    #[must_use]
    pub const fn of<A: Implements<I>, I: ?Sized + Referent<Actor: Actor> + 'static>(
        first: usize,
    ) -> Self {
        let adapter = &AdapterOf::<A, I>(PhantomData);
        Self { proxy: ActorType::of::<I::Actor>(), first, adapter }
    }
}

/// The number of an actor's methods, including those of its interfaces.
pub(crate) const fn methods_len(own: &[&str], interfaces: &[Implementation]) -> usize {
    match interfaces.last() {
        Some(last) => last.first + last.proxy.method_names.len(),
        None => own.len(),
    }
}

/// The names of an actor's methods, including those of its interfaces.
pub(crate) fn method_names(
    own: &'static [&'static str],
    interfaces: &'static [Implementation],
) -> impl Iterator<Item = &'static str> {
    own.iter().chain(interfaces.iter().flat_map(|listed| listed.proxy.method_names)).copied()
}

impl ActorType {
    /// Whether an actor of this type takes the messages of `sent`, which is an actor type or a proxy.
    #[inline]
    pub(crate) fn accepts(&self, sent: &Self) -> bool {
        self.id == sent.id || self.adapter_for(sent).is_some()
    }

    #[inline]
    pub(crate) fn adapter_for(&self, proxy: &Self) -> Option<&'static dyn Adapter> {
        Some(self.implementation_of(proxy)?.adapter)
    }

    #[inline]
    pub(crate) fn implementation_of(&self, proxy: &Self) -> Option<&'static Implementation> {
        self.interfaces.iter().find(|listed| listed.proxy.id == proxy.id)
    }

    /// Returns the interface that has the method with this index, or `None` for one of the actor's own.
    #[inline]
    pub(crate) fn interface_with(&self, method: usize) -> Option<&'static Implementation> {
        self.interfaces.iter().rfind(|listed| listed.first <= method)
    }

    pub(crate) fn method_name(&self, index: usize) -> Option<&'static str> {
        method_names(self.method_names, self.interfaces).nth(index)
    }

    /// Finds the method of a message from another node. It is always inlined, because a `Found` is costly to move.
    #[inline(always)]
    pub(crate) fn resolve<'a>(&self, cast: EncodedMessage<'a>) -> Option<Found<'a>> {
        if let Some(method_list) = (self.remote)()
            && let Some(resolved) = method_list.resolve(cast)
        {
            return Some(Found { method_list, methods_before: 0, resolved });
        }
        self.resolve_in_interfaces(cast)
    }

    #[inline(never)]
    fn resolve_in_interfaces<'a>(&self, cast: EncodedMessage<'a>) -> Option<Found<'a>> {
        self.interfaces.iter().find_map(|listed| {
            let method_list = (listed.proxy.remote)()?;
            Some(Found {
                method_list,
                methods_before: listed.first,
                resolved: method_list.resolve(cast)?,
            })
        })
    }

    /// Fails if `pid` is a running local actor that does not [accept](Self::accepts) the messages of this type.
    pub(crate) fn check_receiver(&self, pid: &AnyPid) -> Result<(), String> {
        let Some(cell) = pid.home().local_cell(pid.serial()) else { return Ok(()) };
        let record = Arc::clone(&cell).into_record();
        if record.is_some_and(|record| record.actor_type().accepts(self)) {
            return Ok(());
        }
        Err(self.mismatch(cell.core()))
    }

    /// Explains that an actor does not [accept](Self::accepts) the messages of this type.
    #[cold]
    pub(crate) fn mismatch(&self, found: &Core) -> String {
        let relation = if self.is_proxy() { "which does not implement" } else { "not a" };
        format!("{} is a `{}`, {relation} `{}`", found.pid(), found.type_name(), (self.name)())
    }

    pub(crate) const fn is_proxy(&self) -> bool {
        self.proxy_for.is_some()
    }
}

impl fmt::Debug for Implementation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str((self.proxy.name)())
    }
}
