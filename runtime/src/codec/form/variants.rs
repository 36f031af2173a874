//! Checks that the variants of a value in postcard are read as the variants that were written.
//!
//! postcard stores the index of a variant, which changes when variants are inserted, removed or reordered. So the lower
//! 40 bits of the form hold a digest of the names:
//!
//! | bits 32 to 39 | bits 0 to 31 | meaning |
//! |---|---|---|
//! | 0 | 0 | the value has no variant |
//! | 0 | a digest, with bit 1 clear | *strict*: of the names of all variants, in their order |
//! | 0 | the same, with bit 1 set | *tolerant*: a variant may be read under another name, unless it has moved |
//! | `n` | two hashes | *lenient*: of the enum and the name of the `n`th variant, the one with the greatest index |
//!
//! A digest shows only that some name differs, so the reader of a tolerant form has to search for the names that were
//! written. A value with too many variants of one enum for that search gets a lenient form instead. So does a value with a
//! single variant, since a lenient form covers that variant and also identifies its enum.
//!
//! Rows and saved states are read back before they are stored, and get a strict form if their names stay the same. For
//! cache entries and handed-on values, the check has these gaps:
//!
//! - A lenient form detects that its variant has moved, or is read as an enum with another name. It misses the removal of
//!   that variant, and moves of earlier variants only.
//! - A tolerant form detects one moved variant, up to eight variants inserted at one place, and any reordering of a small
//!   enum. It misses a removed variant, a move together with a renaming, and a value that is read as other enums.
//! - An enum is small if it has at most 64 names for a value with two distinct variants, 16 for three, 8 for four, 5 for
//!   five and 4 for six. Aliases count as names, and in larger enums they can also hide an insertion or a single move.
//!
//! serde gives a reader the names of an enum's variants as one list, with the aliases among them. Without aliases, the
//! name of a variant is the one at its index, and one pass decodes the value and checks it. Otherwise further passes
//! find out which names select which variant, once for each type.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use parking_lot::RwLock;
use xxhash_rust::xxh3::xxh3_64;

use super::Form;
use crate::codec::Refused;
use crate::ordered::OrdMap;

/// The number of combinations of names that are tried for one value. A value with more combinations of aliases is read
/// unchecked. At this limit, a wrong combination matches the digest for one value in 250,000.
const COMBINATIONS_MAX: usize = 4096;

/// The number of distinct variants of one enum that a reader can identify after any reordering. For this many, 16
/// candidate names each fit into [`COMBINATIONS_MAX`].
const SEARCHABLE_MAX: u32 = 3;

/// The bit that tells a tolerant form from a strict one.
const TOLERANT: u64 = 2;

/// A name that no variant has. Only a variant with `#[serde(other)]` accepts it.
const UNKNOWN_NAME: &str = "\0";

/// The variants of a value that is being encoded.
#[derive(Default)]
pub(super) struct Written {
    count: u64,
    sum: u64,
    greatest: Option<Greatest>,
    /// One bit for each index that occurs, modulo 64.
    indices: u64,
    has_several_enums: bool,
}

/// The variant with the greatest index among the first 255 of a value.
struct Greatest {
    number: u8,
    enum_name: &'static str,
    index: u32,
    name: &'static str,
}

impl Written {
    pub(super) fn add(&mut self, enum_name: &'static str, index: u32, name: &'static str) {
        self.count += 1;
        self.sum = self.sum.wrapping_add(term(weight(self.count), name));
        self.indices |= 1_u64.rotate_left(index);
        self.has_several_enums |=
            self.greatest.as_ref().is_some_and(|it| it.enum_name != enum_name);
        if let Ok(number) = u8::try_from(self.count)
            && self.greatest.as_ref().is_none_or(|greatest| index > greatest.index)
        {
            self.greatest = Some(Greatest { number, enum_name, index, name });
        }
    }

    pub(super) fn strict_bits(&self) -> u64 {
        if self.count == 0 { 0 } else { digest(self.sum) }
    }

    pub(super) fn tolerant_bits(&self) -> u64 {
        // Within one enum, every insertion and removal that matters moves the greatest variant.
        let is_beyond_search =
            !self.has_several_enums && self.indices.count_ones() > SEARCHABLE_MAX;
        let has_greatest = u8::try_from(self.count).is_ok();
        if self.count <= 1 || (is_beyond_search && has_greatest) {
            self.lenient_bits()
        } else {
            digest(self.sum) | TOLERANT
        }
    }

    pub(super) fn lenient_bits(&self) -> u64 {
        self.greatest.as_ref().map_or(0, |Greatest { number, enum_name, name, .. }| {
            u64::from(*number) << 32 | short(term(1, enum_name)) << 16 | short(term(1, name))
        })
    }
}

/// A variant that the reader has encountered.
#[derive(Clone, Copy)]
pub(super) struct VariantSite {
    pub(super) enum_name: &'static str,
    /// The names and aliases of all variants of the reader's enum.
    pub(super) variants: &'static [&'static str],
    pub(super) index: u32,
}

impl VariantSite {
    /// Returns the names from this variant's index on. They include its own names, because each earlier variant has at
    /// least one.
    fn later_names(&self) -> &'static [&'static str] {
        self.variants.get(self.index as usize..).unwrap_or_default()
    }
}

/// One pass of the reader over a value.
pub(super) struct Pass {
    stored: Stored,
    /// The ordinal of the current variant within the value, starting at 1.
    number: u64,
    task: Task,
}

enum Task {
    /// Selects each variant by the name at its index, and sums up these names.
    ByName { sum: u64 },
    /// Selects each variant by its index, and collects the distinct variants, keyed by the address of their enum's name
    /// list and by their index.
    ByIndex(OrdMap<(usize, u32), Found>),
    /// Stops at the variant with this ordinal, and finds out which variant `name` selects there.
    Probe { number: u64, name: &'static str, selected: Option<u64> },
}

/// A variant that occurs in the value, once or several times.
struct Found {
    site: VariantSite,
    /// The ordinal of its first occurrence.
    number: u64,
    /// The sum of the weights of its occurrences.
    weight: u64,
    /// Identifies the variant that its index selects.
    selected: u64,
}

impl Pass {
    const fn new(stored: Stored, task: Task) -> Self {
        Self { stored, number: 0, task }
    }

    /// Moves on to the next variant of the value. Returns the name to select it by, or `None` to use its index.
    #[inline]
    pub(super) fn name_at(&mut self, site: &VariantSite) -> Option<&'static str> {
        self.number += 1;
        match &mut self.task {
            Task::ByName { sum } => {
                let weight = self.stored.weight(self.number)?;
                let name = *site.later_names().first()?;
                *sum = sum.wrapping_add(term(weight, name));
                Some(name)
            }
            Task::ByIndex(_) => None,
            Task::Probe { number, name, .. } => (*number == self.number).then_some(*name),
        }
    }

    /// Records which variant the type has selected. An error ends the pass.
    #[inline]
    pub(super) fn note_selected(
        &mut self,
        site: &VariantSite,
        variant: &impl Hash,
    ) -> Result<(), Refused> {
        if matches!(self.task, Task::ByName { .. }) {
            return Ok(());
        }
        let mut hasher = DefaultHasher::new();
        variant.hash(&mut hasher);
        self.note_identity(site, hasher.finish())
    }

    fn note_identity(&mut self, site: &VariantSite, identity: u64) -> Result<(), Refused> {
        match &mut self.task {
            Task::ByIndex(found) => {
                if let Some(weight) = self.stored.weight(self.number) {
                    let first =
                        Found { site: *site, number: self.number, weight: 0, selected: identity };
                    let found =
                        found.entry((site.variants.as_ptr().addr(), site.index)).or_insert(first);
                    found.weight = found.weight.wrapping_add(weight);
                }
            }
            Task::Probe { number, selected, .. } if *number == self.number => {
                *selected = Some(identity);
                return Err(Refused::new("the probe has ended"));
            }
            Task::ByName { .. } | Task::Probe { .. } => {}
        }
        Ok(())
    }
}

/// What a form says about the variants of its value.
#[derive(Clone, Copy)]
enum Stored {
    Nothing,
    Strict { digest: u64 },
    Tolerant { digest: u64 },
    Lenient { number: u64, enum_hash: u64, name_hash: u64 },
}

impl Stored {
    const fn of(form: Form) -> Self {
        match (form >> 32 & 0xff, form & 0xffff_ffff) {
            (0, 0) => Self::Nothing,
            (0, digest) if digest & TOLERANT == 0 => Self::Strict { digest },
            (0, bits) => Self::Tolerant { digest: bits & !TOLERANT },
            (number, hashes) => {
                Self::Lenient { number, enum_hash: hashes >> 16, name_hash: hashes & 0xffff }
            }
        }
    }

    /// Returns the weight of the variant with this ordinal, if the form covers it.
    #[inline]
    fn weight(self, variant: u64) -> Option<u64> {
        match self {
            Self::Nothing => None,
            Self::Strict { .. } | Self::Tolerant { .. } => Some(weight(variant)),
            Self::Lenient { number, .. } => (number == variant).then_some(1),
        }
    }

    /// Whether the names with this sum are those that were written.
    #[inline]
    const fn matches(self, sum: u64) -> bool {
        match self {
            Self::Nothing => true,
            Self::Strict { digest: stored } | Self::Tolerant { digest: stored } => {
                digest(sum) == stored
            }
            Self::Lenient { name_hash, .. } => short(sum) == name_hash,
        }
    }
}

/// Decodes a value with `read`, and refuses it if a variant would be read as another one.
#[inline]
pub(super) fn read_checked<T>(
    form: Form,
    type_name: &'static str,
    read: impl Fn(&mut Pass) -> Result<T, Refused>,
) -> Result<T, Refused> {
    let stored = Stored::of(form);
    let mut by_name = Pass::new(stored, Task::ByName { sum: 0 });
    let value = read(&mut by_name);
    if value.is_ok() && matches!(by_name.task, Task::ByName { sum } if stored.matches(sum)) {
        return value;
    }
    drop(value);
    let mut by_index = Pass::new(stored, Task::ByIndex(OrdMap::new()));
    let value = read(&mut by_index)?;
    check(by_index, type_name, &|pass| drop(read(pass)))?;
    Ok(value)
}

/// Checks that each variant that a pass has selected by its index has the name that was written, or has it as an alias.
fn check(pass: Pass, type_name: &'static str, read: &dyn Fn(&mut Pass)) -> Result<(), Refused> {
    let Pass { stored, task: Task::ByIndex(found), .. } = pass else { return Ok(()) };
    let found: Vec<_> = found.into_values().collect();
    let names: Vec<_> =
        found.iter().map(|variant| Names::of(variant, type_name, stored, read)).collect();
    // A hand-written `Deserialize` may accept only indices, in which case its names cannot be checked.
    let combinations = names.iter().map(|names| names.own.len()).fold(1, usize::saturating_mul);
    if combinations == 0
        || combinations > COMBINATIONS_MAX
        || is_any_written(stored, found.iter().zip(names.iter().map(|names| &names.own[..])))
    {
        return Ok(());
    }
    if let Some(moved) = moved_variant(stored, &found) {
        return Err(moved);
    }
    if names.iter().any(|names| names.takes_unknown) {
        return Ok(());
    }
    match (stored, found.first()) {
        (Stored::Nothing, _) | (Stored::Lenient { .. }, None) => Ok(()),
        // The variant was renamed or removed: a lenient form cannot tell which.
        (Stored::Lenient { enum_hash, .. }, Some(Found { site, .. })) => {
            let name = site.enum_name;
            if short(term(1, name)) == enum_hash {
                Ok(())
            } else {
                Err(Refused::new(format_args!(
                    "the stored value has a different type than `{name}`"
                )))
            }
        }
        (Stored::Tolerant { .. }, _)
            if !is_shifted(stored, &found) && !have_several_moved(stored, &found) =>
        {
            Ok(())
        }
        (Stored::Strict { .. } | Stored::Tolerant { .. }, _) => Err(Refused::new(
            "a stored enum variant would be read as another one, because variants were inserted, \
             removed, reordered, or renamed without `#[serde(alias)]`",
        )),
    }
}

/// The names that select one variant of a reader.
struct Names {
    own: Vec<&'static str>,
    /// Whether this is the variant with `#[serde(other)]`, which matches every name that the reader does not know.
    takes_unknown: bool,
}

/// Identifies a variant in a type that is read. A program has a fixed number of them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct VariantKey {
    variants_address: usize,
    index: usize,
    type_name: &'static str,
}

impl Names {
    /// Finds the names of a variant. This decodes the value once for each name that it tries, so the result is cached.
    fn of(
        variant: &Found,
        type_name: &'static str,
        stored: Stored,
        read: &dyn Fn(&mut Pass),
    ) -> Arc<Self> {
        static KNOWN: RwLock<OrdMap<VariantKey, Arc<Names>>> = RwLock::new(OrdMap::new());
        let VariantSite { variants, index, .. } = variant.site;
        let key = VariantKey {
            variants_address: variants.as_ptr().addr(),
            index: variants.len().min(index as usize),
            type_name,
        };
        if let Some(names) = KNOWN.read().get(&key) {
            return Arc::clone(names);
        }
        let selects = |name: &&'static str| {
            let mut pass =
                Pass::new(stored, Task::Probe { number: variant.number, name, selected: None });
            read(&mut pass);
            matches!(pass.task, Task::Probe { selected, .. } if selected == Some(variant.selected))
        };
        let later = variant.site.later_names().iter().copied();
        let own = later.skip_while(|name| !selects(name)).take_while(selects).collect();
        let names = Arc::new(Self { own, takes_unknown: selects(&UNKNOWN_NAME) });
        KNOWN.write().insert(key, Arc::clone(&names));
        names
    }
}

/// Whether some choice of one name for each variant matches the stored digest.
fn is_any_written<'a>(
    stored: Stored,
    choices: impl Iterator<Item = (&'a Found, &'a [&'static str])>,
) -> bool {
    let mut sums = vec![0_u64];
    for (variant, names) in choices {
        let terms = names.iter().map(|name| term(variant.weight, name));
        sums = terms.flat_map(|term| sums.iter().map(move |sum| sum.wrapping_add(term))).collect();
    }
    sums.iter().any(|sum| stored.matches(*sum))
}

/// Whether some variant, and all later ones of its enum, have moved by the same distance, as after an insertion or a removal.
fn is_shifted(stored: Stored, found: &[Found]) -> bool {
    let sum = |first: &VariantSite, distance: isize| {
        found.iter().try_fold(0_u64, |sum, Found { site, weight, .. }| {
            let has_moved = site.enum_name == first.enum_name && site.index >= first.index;
            let index =
                (site.index as usize).checked_add_signed(if has_moved { distance } else { 0 })?;
            Some(sum.wrapping_add(term(*weight, site.variants.get(index)?)))
        })
    };
    let shifts = found.iter().flat_map(|first| (-8..=8).map(move |distance| (first, distance)));
    let mut sums =
        shifts.take(COMBINATIONS_MAX).filter_map(|(first, distance)| sum(&first.site, distance));
    sums.any(|sum| stored.matches(sum))
}

/// Whether the names that were written belong to variants near the ones that are read, as after a reordering.
fn have_several_moved(stored: Stored, found: &[Found]) -> bool {
    let count = u32::try_from(found.len()).unwrap_or(u32::MAX);
    let fits = |width: &usize| width.checked_pow(count).is_some_and(|all| all <= COMBINATIONS_MAX);
    let width = (2..=64).take_while(fits).last().unwrap_or(1);
    let nearby = found.iter().map(|variant| {
        let VariantSite { variants, index, .. } = variant.site;
        let centred = (index as usize).saturating_sub((width - 1) / 2);
        let first = centred.min(variants.len().saturating_sub(width));
        (variant, variants.get(first..variants.len().min(first + width)).unwrap_or_default())
    });
    is_any_written(stored, nearby)
}

/// Returns an error that names the variant whose index has changed, if a single such variant explains the digest.
fn moved_variant(stored: Stored, found: &[Found]) -> Option<Refused> {
    let own_term = |variant: &Found| {
        variant.site.later_names().first().map_or(0, |name| term(variant.weight, name))
    };
    let sum = found.iter().map(own_term).fold(0, u64::wrapping_add);
    found.iter().find_map(|variant| {
        let others = sum.wrapping_sub(own_term(variant));
        let mut names = variant.site.variants.iter();
        let name =
            names.find(|name| stored.matches(others.wrapping_add(term(variant.weight, name))))?;
        Some(Refused::new(format_args!(
            "`{}::{name}` would be read as another variant, since variants were inserted, \
             removed or reordered, or an earlier variant has `#[serde(skip)]`",
            variant.site.enum_name
        )))
    })
}

/// The multiplier for the variant with this ordinal, which makes the sum depend on the order of the names.
#[inline]
const fn weight(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ mixed >> 32) | 1
}

/// What a name adds to the sum of a value.
#[inline]
fn term(weight: u64, name: &str) -> u64 {
    weight.wrapping_mul(xxh3_64(name.as_bytes()))
}

/// The 32 bits of a strict form. They are never 0.
const fn digest(sum: u64) -> u64 {
    (sum >> 32 | 1) & !TOLERANT
}

/// The 16 bits that a lenient form has for a name.
const fn short(hash: u64) -> u64 {
    hash >> 48
}

#[cfg(test)]
mod tests;
