//! Earlier names and forms, which released programs still use.

use starlings_runtime::{AnyPid, Node, OnConflict};

use crate::names::Terms;
#[doc(hidden)]
pub use crate::{Claim as Claiming, TooManyFacts as Full};
use crate::{Groups, Key, Members, Metadata, Names, NamesError};

impl Groups {
    /// Returns the process groups of a scope, which is an independent namespace. Two nodes see each other's members if
    /// both run the scope: see [`Groups::child`].
    #[doc(hidden)]
    #[deprecated = "use `node.groups_in(scope)`"]
    #[must_use]
    pub fn of(node: &Node, scope: &str) -> Self {
        Self::in_scope(node, scope)
    }

    /// The earlier name of [`Self::snapshot`].
    #[doc(hidden)]
    #[deprecated = "renamed to `snapshot`"]
    #[must_use]
    pub fn look(&self, group: &str) -> Members {
        self.snapshot(group)
    }

    /// Returns the sorted names of all groups that have members.
    #[doc(hidden)]
    #[deprecated = "renamed to `list`"]
    #[must_use]
    pub fn groups(&self) -> Vec<String> {
        self.list()
    }
}

impl Names {
    /// Returns the registry of a scope, which is an independent namespace of names. Two nodes see each other's names if
    /// both run the scope: see [`Names::child`].
    #[doc(hidden)]
    #[deprecated = "use `node.names_in(scope)`"]
    #[must_use]
    pub fn of(node: &Node, scope: &str) -> Self {
        Self::in_scope(node, scope)
    }

    /// Like [`Names::register`], but attaches metadata, and chooses what happens to the actor if it loses a name
    /// conflict.
    ///
    /// # Errors
    /// Any [`NamesError`]; nothing is changed.
    #[doc(hidden)]
    #[deprecated = "use `claim(name, pid).metadata(metadata).notify().await`, with the options that apply"]
    pub fn register_with(
        &self,
        name: &str,
        pid: &impl AsRef<AnyPid>,
        metadata: Metadata,
        on_conflict: OnConflict,
    ) -> Result<(), NamesError> {
        let terms = Terms { metadata, policy: on_conflict.into(), ..Terms::default() };
        self.put(&Key::new(name)?, pid.as_ref(), terms)
    }

    /// Returns all names with their owners, sorted by name.
    #[doc(hidden)]
    #[deprecated = "renamed to `list`"]
    #[must_use]
    pub fn names(&self) -> Vec<(String, AnyPid)> {
        self.list()
    }
}
