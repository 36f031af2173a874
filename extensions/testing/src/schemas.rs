//! The schema lock: a file that records the messages and stored values of a program, and a test that compares each
//! later build with it.
//!
//! Verdicts come from the code that nodes run: the comparison of messages, and the decoders of stored values. The
//! descriptions in the file explain a verdict, and reveal the changes that nodes would not notice.

mod arguments;
mod change;
mod describer;
mod difference;
mod edges;
mod error;
mod jobs;
mod lock_file;
mod messages;
mod moves;
mod outline;
mod part;
mod reading;
mod replay;
mod rules;
mod samples;
mod stored;
mod type_names;

use std::fmt::Write as _;
use std::path::Path;

pub use change::{SchemaChange, Verdict};
pub use error::SchemaError;
use part::Part;
use samples::{Sample, StoredType, Stores, Writer};
use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings::NodeBuilder;
use starlings::internal::testing::{NodeBuilderForTesting, if_tables};
use starlings_runtime::internal::ordered::{OrdMap, OrdSet};
use starlings_runtime::internal::simulator::{Interface, OperationKind};
use starlings_runtime::{DuplicateType, Referent, Remote, RemoteFunction, Spawnable};
use stored::Store;

/// The environment variable that makes [`Schemas::check`] rewrite the file.
const VARIABLE: &str = "STARLINGS_SCHEMAS";

/// The messages and stored values of a program, for a test that fails when a change would break an upgrade.
///
/// [`Schemas::check`] compares them with a lock file that you commit, and says what each change would do to running
/// nodes and stored data. `docs/upgrades.md` is the guide.
///
/// Messages are compared by the rules that nodes use. For a stored type, the file keeps encoded samples of every
/// variant, which the test decodes with the current type, and records what the old build accepts.
///
/// # Blind spots
///
/// The test passes, or reports a compatible change, in these cases:
///
/// - The name or the number of shards of a keyed actor type changes, or the name of a cache, cache key or singleton.
/// - A table is renamed in the program but not in the test. Use one constant for both.
/// - A message's argument or reply gets stricter validation, such as `NonZeroU32` in place of `u32`.
/// - A stored type gains or loses a validation rule that every sample passes, such as a maximum length or an upper
///   bound above 127. Add a [sample](Self::sample) that the rule could refuse before you change the type.
/// - A `Pid` or `Ref` gets another actor type. It is still decoded, but calls through it fail.
/// - Two types of one shape change places, and serde shows no names that differ: with `transparent`, with two uses of
///   one generic type, and within tagged, untagged or flattened types.
/// - Two types of one shape, or two positional fields of one type, change places, and the same build renames them or
///   changes what surrounds them. Accept one change at a time.
/// - Two types of one shape change places, and their entry in the file has no `type` line. Accept once to add it.
/// - `skip_serializing_if` leaves out a value that no sample has, or the default of such a field changes.
/// - An untagged enum gains a variant of which the test has no sample.
/// - A value changes its meaning but not its type.
/// - A value is stored without names because it is too large or too deeply nested.
/// - Table indexes or the elements of a cache's sets change.
/// - Values were stored before the file was created, by a build with other types.
///
/// # Examples
///
/// ```
/// use starlings::prelude::*;
/// use starlings_testing::{Schemas, Verdict};
///
/// # let folder = tempfile::tempdir()?;
/// # let path = folder.path().join("schemas.lock");
/// let builder = Node::builder("shop@test");
/// Schemas::of(&builder).table::<u64, String>("notes").accept(&path)?;
///
/// // A later build has another type of key.
/// let changes = Schemas::of(&builder).table::<u32, String>("notes").compare(&path)?;
/// assert_eq!(changes[0].verdict(), Verdict::Breaks);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[doc(alias("schema lock", "compatibility", "breaking change"))]
#[derive(Debug)]
#[must_use = "nothing is compared until `check` is called"]
pub struct Schemas {
    interfaces: Vec<Interface>,
    jobs: OrdMap<&'static str, Interface>,
    /// Set if the builder has two types with one name.
    duplicate: Option<DuplicateType>,
    has_named_values: bool,
    stores: Vec<Store>,
    samples: Vec<Sample>,
}

/// The result of a comparison.
struct Comparison {
    changes: Vec<SchemaChange>,
    /// The entries of the file once the changes are accepted.
    entries: Vec<Part>,
}

impl Schemas {
    /// Starts with the spawnable actor types, their interfaces and the functions of `builder`, and its encoding of stored values.
    ///
    /// Pass the builder that your program starts its nodes with. The builder is not started.
    pub fn of(builder: &NodeBuilder) -> Self {
        let mut parts = samples::node_parts();
        let duplicate = builder.add_types_to(&mut parts).err();
        let empty = Self {
            interfaces: Vec::new(),
            jobs: OrdMap::new(),
            duplicate,
            has_named_values: builder.has_named_values(),
            stores: Vec::new(),
            samples: Vec::new(),
        };
        parts.interfaces().into_iter().fold(empty, Self::with_interface)
    }

    /// Adds the methods of an actor type that receives messages from other nodes but is not spawnable, and those of its
    /// interfaces. To add an interface alone, write `actor::<dyn Member>()`.
    pub fn actor<A: ?Sized + Referent<Actor: Remote>>(self) -> Self {
        self.with_interface(Interface::of::<A::Actor>())
    }

    fn with_interface(mut self, interface: Interface) -> Self {
        self = interface.implements.iter().cloned().fold(self, Self::with_interface);
        if self.interfaces.iter().all(|known| known.rust_name != interface.rust_name) {
            self.interfaces.push(interface);
        }
        self
    }

    /// Adds the parameters of a job's function.
    ///
    /// They are compared by their descriptions, so a change that serde tolerates, such as a wider number, is reported as breaking.
    pub fn job<F: RemoteFunction>(mut self, function: F) -> Self {
        let _ = function;
        self.jobs.insert(F::NAME, Interface::of_function::<F>());
        self
    }

    if_tables!({
        /// Adds the key and value types of a table. This needs the feature `tables` of `starlings`.
        pub fn table<K: starlings::tables::TableKey, V: Serialize + DeserializeOwned>(
            self,
            name: &str,
        ) -> Self {
            self.with_table::<V>(name, &K::kind())
        }
    });

    #[allow(dead_code, reason = "whether `table` exists depends on a feature of another crate")]
    fn with_table<V: Serialize + DeserializeOwned>(mut self, name: &str, key_kind: &str) -> Self {
        self.stores.push(Store::table(name, key_kind, StoredType::of::<V>(Stores::Rows)));
        self
    }

    /// Adds a type that is cached, saved or handed on. `name` identifies it in the lock file, so that the type itself
    /// can be renamed.
    ///
    /// The type must suit all three uses. For a type that is only saved, [`Schemas::saved`] is less strict.
    pub fn stored<T: Serialize + DeserializeOwned>(mut self, name: &str) -> Self {
        self.stores.push(Store::other(name, StoredType::of::<T>(Stores::All)));
        self
    }

    /// Like [`Schemas::stored`], for saved state that is never cached or handed on, such as the struct of a durable actor.
    ///
    /// With `positional_values`, saved state falls back to the named encoding for all types that need it. Caches and handoffs
    /// cannot do that for an untagged enum, so `stored` refuses it.
    pub fn saved<T: Serialize + DeserializeOwned>(mut self, name: &str) -> Self {
        self.stores.push(Store::other(name, StoredType::of::<T>(Stores::States)));
        self
    }

    /// Adds the methods and the arguments of a kind of residents. The arguments count as stored values, because a later
    /// build restarts the residents that an earlier one has started.
    pub fn residents<A: Spawnable>(self, kind: &str) -> Self {
        let name = format!("arguments of {kind}");
        self.with_interface(Interface::of::<A>()).saved::<A::Args>(&name)
    }

    /// Adds the type that a kind of residents declares with `Keyed::checkpoints`.
    pub fn checkpoints<T: Serialize + DeserializeOwned>(self, kind: &str) -> Self {
        self.saved::<T>(&format!("checkpoints of {kind}"))
    }

    /// Adds a value of a type for which the lock cannot make up its own, such as one with a validated id or a tagged enum.
    ///
    /// `T` must be a whole stored type, argument or reply. Give a sample for each variant, and fill its options and
    /// collections, since the lock sees only what the samples contain. Their values are written to the lock file.
    ///
    /// The lock also needs samples for `serde_json::Value`, for types with `untagged` or `flatten`, and for options and
    /// collections that are nested more than six levels deep. The test fails and names any part that nothing covers,
    /// but it cannot list the parts of a tagged, untagged or flattened type.
    pub fn sample<T: Serialize + DeserializeOwned + 'static>(mut self, value: T) -> Self {
        self.samples.push(Sample::new(value));
        self
    }

    /// Checks that the lock file at `path` describes this build. With `STARLINGS_SCHEMAS=accept` in the environment, it
    /// calls [`Schemas::accept`] instead.
    ///
    /// `cargo test` resolves a relative path from the folder of the package.
    ///
    /// After a merge conflict, take the file of the released branch, and run the test again.
    ///
    /// # Panics
    /// If anything has changed, with the verdict of each change, and on any [`SchemaError`].
    #[track_caller]
    pub fn check(&self, path: impl AsRef<Path>) {
        let path = path.as_ref();
        let changes = match std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
            None => self.compare(path),
            Some(value) if value == "accept" => self.accept(path).map(|_| Vec::new()),
            Some(value) => panic!("{VARIABLE} must be `accept` or unset, but is {value:?}"),
        };
        match changes {
            Ok(changes) => assert!(changes.is_empty(), "{}", report(path, &changes)),
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns the changes since the lock file at `path` was written, the most harmful first.
    ///
    /// # Errors
    /// Any [`SchemaError`].
    pub fn compare(&self, path: impl AsRef<Path>) -> Result<Vec<SchemaChange>, SchemaError> {
        let path = path.as_ref();
        let missing = || SchemaError::Missing { path: path.to_owned() };
        let locked = lock_file::read(path)?.ok_or_else(missing)?;
        Ok(self.compare_with(locked)?.changes)
    }

    /// Creates or updates the lock file at `path`, and returns the changes that it has accepted, whatever their verdicts.
    ///
    /// The file keeps earlier samples of stored values for as long as they can be read, since such values may still be
    /// on a disk.
    ///
    /// After you switch from positional to named values, the lock assumes that positional values are still stored, so rewrite them
    /// before you accept a change that makes them unreadable.
    ///
    /// # Errors
    /// Any [`SchemaError`] but `Missing`; the file is unchanged.
    pub fn accept(&self, path: impl AsRef<Path>) -> Result<Vec<SchemaChange>, SchemaError> {
        let path = path.as_ref();
        let comparison = self.compare_with(lock_file::read(path)?.unwrap_or_default())?;
        lock_file::write(path, &comparison.entries)?;
        Ok(comparison.changes)
    }

    fn compare_with(&self, file: Vec<Part>) -> Result<Comparison, SchemaError> {
        self.check_names()?;
        self.check_samples_are_used()?;
        let mut locked: OrdMap<_, _> =
            file.into_iter().map(|entry| (entry.label.clone(), entry)).collect();
        let mut changes = Vec::new();
        let mut entries = Vec::new();
        for interface in &self.interfaces {
            for implemented in &interface.implements {
                let entry = messages::implementation(interface.name, implemented.name);
                changes.extend(messages::compare(locked.remove(&entry.label).as_ref(), &entry));
                entries.push(entry);
            }
            for operation in &interface.operations {
                let entry = messages::entry(interface.name, operation, &self.samples)?;
                let old = locked.remove(&entry.label);
                changes.extend(messages::compare(old.as_ref(), &entry));
                if let Some(old) = &old
                    && matches!(operation.kind, OperationKind::Method(_))
                    && arguments::is_durable(interface)
                {
                    changes.extend(arguments::compare(old, &entry));
                }
                entries.push(entry);
            }
        }
        let writer = Writer::start(self.has_named_values);
        for job in self.jobs.values() {
            let entry = jobs::entry(job, writer.setting(), &self.samples)?;
            changes.extend(jobs::compare(locked.remove(&entry.label), &entry));
            entries.push(entry);
        }
        for store in &self.stores {
            let entry = store.entry(&writer, &self.samples)?;
            entries.push(store.compare(locked.remove(&entry.label), entry, &mut changes));
        }
        let removed = |entry| stored::removed(entry).unwrap_or_else(|| messages::removed(entry));
        changes.extend(locked.values().map(removed));
        changes.sort();
        changes.dedup();
        entries.sort_by(|first, second| first.label.cmp(&second.label));
        Ok(Comparison { changes, entries })
    }

    fn check_names(&self) -> Result<(), SchemaError> {
        if let Some(duplicate) = &self.duplicate {
            return Err(SchemaError::DuplicateName(duplicate.to_string()));
        }
        let mut types = OrdMap::new();
        for Interface { name, rust_name, .. } in &self.interfaces {
            if let Some(first) = types.insert(name, rust_name) {
                return Err(SchemaError::DuplicateName(format!(
                    "{first} and {rust_name} are both named {name:?}: rename one of them"
                )));
            }
        }
        let mut labels = OrdSet::new();
        self.stores.iter().find(|store| !labels.insert(&store.label)).map_or(Ok(()), |store| {
            Err(SchemaError::DuplicateName(format!(
                "`{}` is declared twice: remove or rename one of them",
                store.label
            )))
        })
    }

    fn check_samples_are_used(&self) -> Result<(), SchemaError> {
        let operations = self
            .interfaces
            .iter()
            .chain(self.jobs.values())
            .flat_map(|interface| &interface.operations);
        let signatures = operations.filter_map(|operation| operation.signature);
        let shapes = signatures.flat_map(|it| it.args.iter().chain([&it.reply]));
        let shapes = shapes.chain(self.stores.iter().map(|store| &store.values.shape));
        let used: OrdSet<_> = shapes.map(|shape| shape.type_name()).collect();
        let unused = self.samples.iter().find(|sample| !used.contains(sample.type_name));
        unused.map_or(Ok(()), |it| Err(SchemaError::UnusedSample { type_name: it.type_name }))
    }
}

/// The message of a failed check.
fn report(path: &Path, changes: &[SchemaChange]) -> String {
    let mut text = format!("this build differs from {}:\n", path.display());
    for alike in changes.chunk_by(|first, second| first.verdict() == second.verdict()) {
        for (index, change) in alike.iter().enumerate() {
            if index == 0 {
                let _ = writeln!(text, "\n{}:", change.verdict());
            }
            let _ = writeln!(text, "  {change}");
        }
    }
    format!(
        "{text}\nto accept these changes, run the test with {VARIABLE}=accept and commit the file"
    )
}
