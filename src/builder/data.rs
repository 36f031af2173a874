//! The builder's options for a node's data: its caches, its store, and the encoding of their values.

#[cfg(feature = "tables")]
use std::sync::Arc;

#[cfg(feature = "tables")]
use starlings_tables::{TablesConfig, internal::facade::NoTables, store::Store};

use super::NodeBuilder;

impl NodeBuilder {
    /// Opens a [cache](crate::caches) while the node starts, before it admits any peer.
    ///
    /// Every actor can then get it with `node.cache(name)`, even one that another node spawns here at once. The node's
    /// [`start`](Self::start) and such spawns wait for the entries of other replicas, and so does the runner before it starts its tree.
    ///
    /// To limit the cache's size, call `open_cache` with that option afterwards. A cache that is stored in a file must be
    /// opened with `open_cache` alone. If the name is invalid, the start fails with `Service`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use starlings::prelude::*;
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::builder("shop@localhost").cache("prices").start().await?;
    /// node.cache("prices")?.put("tea", &7_u32)?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "cache")]
    pub fn cache(mut self, name: &str) -> Self {
        self.caches
            .insert(name.to_owned(), starlings_cache::internal::builder::opening_child(name));
        self
    }

    /// Gives the node [tables](crate::tables::Table), which also keep durable actors, saved state, locks, strong names and jobs.
    ///
    /// In a cluster, give every node the same voters, as in `TablesConfig::voters(["shop@h1", "shop@h2", "shop@h3"]).stored_in(file)`.
    /// A [`TablesConfig`] must have a file, or else say `in_memory`. Without this option, whatever needs the tables fails with
    /// `NoTables`. Neither the start of the node nor `ready` waits for a quorum.
    #[cfg(feature = "tables")]
    pub fn tables(mut self, config: TablesConfig) -> Self {
        self.tables = Some(config);
        self
    }

    /// Keeps saved state, locks and strong names in a database instead of the tables, so that they need no voters.
    ///
    /// The crates `starlings-postgres` and `starlings-redis` have such [stores](crate::store). Give every node the same
    /// database. The node starts without waiting for it; `node.tables().ready()` waits, and reports a wrong password or schema.
    #[cfg(feature = "tables")]
    #[doc(alias("database", "Postgres", "Redis"))]
    pub fn store(mut self, store: impl Store) -> Self {
        self.store = Some(Arc::new(store));
        self
    }

    /// Whether the builder was given tables or a database. For the runner.
    #[must_use]
    pub(crate) fn has_store(&self) -> bool {
        cfg_select! {
            feature = "tables" => self.tables.is_some() || self.store.is_some(),
            _ => false,
        }
    }

    /// Sets the remedy that the error `NoTables` names. For the runner, whose users do not configure the builder's store.
    #[cfg_attr(not(feature = "tables"), expect(unused_variables, reason = "no error needs it"))]
    pub(crate) fn remedy_for_no_tables(self, remedy: &'static str) -> Self {
        cfg_select! {
            feature = "tables" => self.extension(NoTables(remedy)),
            _ => self,
        }
    }

    /// Stores values without the names of their fields and variants, to save memory: a small order takes 66 bytes instead
    /// of 156. Prefer the default, which stores the names, unless the types of your values never change.
    ///
    /// With names, a type can change as it can with JSON: add optional fields, remove or reorder fields, insert variants and
    /// widen numbers. Renaming needs `#[serde(alias)]`.
    ///
    /// The choice applies to table rows, saved state, cached and handed-on values, the arguments of jobs, the values of
    /// reminders, the events of topics and presence metadata. It does not affect messages, cache counters or raw bytes.
    ///
    /// Every node reads both encodings, whatever its own choice is. Existing values keep their encoding until they are
    /// written again; `Table::rewrite` converts the rows of a table. Store binary data as `Bytes`, because a named `Vec<u8>` can
    /// be 50% larger than its data.
    ///
    /// # Values that need a particular encoding
    ///
    /// `serde_json::Value`, and types with `tag`, `untagged`, `flatten` or `skip_serializing_if`, can be stored only
    /// with names. A `u128` cannot be stored inside an enum with `tag`.
    ///
    /// These values are positional even without this option:
    ///
    /// - The elements of a cache's sets.
    /// - A value that names would push over its size limit, or that has more than 128 levels.
    /// - A value that contains `Some(None)` or `Some(())`, which the named encoding cannot tell from `None`.
    ///
    /// In the last two cases, the node logs one warning per type, and `rows_without_names` counts the rows. If such a value also
    /// needs names, it is refused with `BadValue`, and so is any value with more than 256 levels. A cache or a handoff instead keeps a
    /// `Some(None)` of such a value as `None`, and logs a warning.
    ///
    /// A row or saved state is also refused if it cannot be decoded again. Cached and handed-on values are not decoded when they
    /// are written, so a positional one that contains an untagged enum is accepted, and cannot be read.
    ///
    /// With this option, a value that needs names still gets them, except for an untagged enum in a cache or a handoff, which is
    /// then unreadable. An actor that saves a type which it has not loaded stores it by position even if it is then unreadable,
    /// so call `saved` with the newest type first.
    ///
    /// # Changing a positional type
    ///
    /// | Change | Result |
    /// |---|---|
    /// | rename a field, or append a variant | works |
    /// | widen a number | works among `u16` to `u128`, and among `i16` to `i128`; otherwise `BadValue` |
    /// | rename a variant | needs `#[serde(alias)]` |
    /// | add or remove a field | not supported |
    /// | reorder fields of the same type | **misread** |
    /// | insert, remove or reorder variants | `BadValue`, but a cache or a handoff **can misread** |
    ///
    /// For other changes, store an enum with one variant for each version of the type, and start writing a new variant
    /// one release after you have added it. Or try to read the new type, and fall back to the old one.
    ///
    /// # Changes that go undetected
    ///
    /// In values with names:
    ///
    /// - An integer can be read as an enum variant, a tuple as a struct, and a negative number as a `u128`.
    /// - An untagged enum is read as the first variant that fits. A table refuses a row that would lose a field in this
    ///   way, but `save` does not. Nor does `save` notice if a field of a tagged enum or a flattened struct is written
    ///   under one name and read under another.
    /// - Reading a value of another type as a type that can recurse without consuming bytes, such as
    ///   `struct R(Option<Box<R>>)`, overflows the stack.
    ///
    /// In positional values:
    ///
    /// - In cache entries and handed-on values, a removed variant or a reordering can go unnoticed, and a
    ///   variant is then read as the one that now has its index.
    /// - In any value, reordered variants go unnoticed if it contains more than 12 different variants with
    ///   aliases, or a variant that is read as `#[serde(other)]` or by a `Deserialize` that accepts only indices.
    ///
    /// # Examples
    ///
    /// ```
    /// use starlings::prelude::*;
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let node = Node::builder("shop@localhost").positional_values().start().await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias("postcard", "MessagePack", "schema evolution"))]
    pub fn positional_values(mut self) -> Self {
        self.has_named_values = false;
        self
    }

    /// Whether values are stored with their names. For the schema lock.
    #[must_use]
    pub(crate) fn has_named_values(&self) -> bool {
        self.has_named_values
    }
}
