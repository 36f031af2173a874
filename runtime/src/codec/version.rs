//! The version of a method in this build, and its comparisons with those of other builds.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use super::definition::comparison::Comparison;
use super::definition::{Definition, EncodedDefinition};
use super::fingerprint::{Shape, Signature, method_key_of};
use super::{Check, MethodKey};

/// How many comparisons are remembered for one method. A cluster rarely runs more than three builds.
const COMPARISONS_MAX: usize = 8;

/// How `init`, a method or a function is addressed and described when its arguments carry their names.
#[derive(Debug)]
pub(crate) struct ByName {
    /// Depends on no type.
    pub(crate) key: MethodKey,
    /// Stands for the actor type.
    pub(crate) type_key: MethodKey,
    pub(crate) names: &'static [&'static str],
    /// Whether equal [versions](Self::version) count as equal definitions. A version misses what follows a validated element of a
    /// tuple, and `evolve = true` promises that this may change too.
    pub(crate) trusts_version: bool,
    /// Whether the actor has `evolve = true`.
    pub(crate) is_lenient: bool,
    /// The hash of the check and of `names`.
    digest: u64,
    pub(crate) method: &'static str,
    signature: Signature,
    /// Traced when it is first needed, which a node without peers never does.
    definition: OnceLock<EncodedDefinition>,
    /// The latest comes last. They depend only on the two definitions, so the nodes of a process can share them.
    comparisons: Mutex<Vec<Compared>>,
}

/// The part that this build has in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Caller,
    Callee,
}

#[derive(Debug)]
struct Compared {
    role: Role,
    /// The hash of the other build's definition.
    hash: u64,
    comparison: Arc<Comparison>,
}

impl ByName {
    /// `method` is the second part of the key without ` by name`, such as `call sell`.
    pub(super) fn new(
        type_name: &str,
        method: &'static str,
        signature: &Signature,
        names: &'static [&'static str],
        check: Check<'_>,
    ) -> Self {
        Self {
            key: method_key_of(type_name, &format!("{method} by name"), &[], &Shape::of::<()>()),
            type_key: method_key_of(type_name, "", &[], &Shape::of::<()>()),
            names,
            trusts_version: true,
            is_lenient: false,
            digest: xxh3_64(&[check.0, names.join(",").as_bytes()].concat()),
            method: method.rsplit(' ').next().unwrap_or(method),
            signature: signature.clone(),
            definition: OnceLock::new(),
            comparisons: Mutex::default(),
        }
    }

    /// Returns a hash of the method's types and of the names of its arguments, given its positional key.
    #[inline]
    pub(crate) const fn version(&self, positional: MethodKey) -> u64 {
        self.digest ^ u64::from_le_bytes(positional.0)
    }

    pub(crate) fn definition(&self) -> &EncodedDefinition {
        if let Some(known) = self.definition.get() {
            return known;
        }

        // Trace outside of `get_or_init`, because that runs the program's `Deserialize`.
        let mut arguments = self.names.iter().copied().zip(&self.signature.args);
        let traced =
            Definition::trace(self.method, self.is_lenient, &mut arguments, &self.signature.reply);
        self.definition.get_or_init(|| EncodedDefinition::new(traced.encode()))
    }

    /// Compares this build's definition with the encoded one of another build, whose hash is given.
    pub(crate) fn compare(&self, role: Role, other: &[u8], hash: u64) -> Arc<Comparison> {
        let is_wanted = |known: &&Compared| (known.role, known.hash) == (role, hash);
        if let Some(known) = self.comparisons.lock().iter().find(is_wanted) {
            return Arc::clone(&known.comparison);
        }

        let both = Definition::decode(&self.definition().bytes).zip(Definition::decode(other));
        let comparison = Arc::new(match (both, role) {
            (Some((own, other)), Role::Caller) => Comparison::of_call(&own, &other),
            (Some((own, other)), Role::Callee) => Comparison::of_call(&other, &own),
            (None, _) => Comparison::of_unknown(),
        });

        let mut known = self.comparisons.lock();
        if known.len() == COMPARISONS_MAX {
            known.remove(0);
        }
        known.push(Compared { role, hash, comparison: Arc::clone(&comparison) });
        comparison
    }
}
