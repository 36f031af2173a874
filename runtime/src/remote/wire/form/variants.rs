//! Checks that the variants of a value in postcard are read as the variants that were written.
//!
//! postcard stores the index of a variant, which changes when variants are inserted, removed or reordered. So the lower
//! 40 bits of the form hold a digest of the names:
//!
//! | bits 32 to 39 | bits 0 to 31 | meaning |
//! |---|---|---|
//! | 0 | 0 | the value has no variant |
//! | 0 | a digest | *strict*: of the names of all variants, in their order |
//! | `n` | two hashes | *lenient*: of the enum and the name of the `n`th variant, the one with the greatest index |
//! | 128 or more | a digest and two hashes | *tolerant*: the lenient form with a digest in place of `n` and most of the enum's hash |
//!
//! The last two let a variant be read under another name, unless it has moved. A digest shows only that some name differs,
//! so the reader of a tolerant form looks for a move that explains the difference.
//!
//! Earlier builds write lenient forms only. They check the `n`th variant, so they read the other forms without a check,
//! provided that a value with a tolerant form has fewer than 128 variants. The same limit tells that form from a lenient one.
//!
//! serde gives a reader the names of an enum's variants as one list, with the aliases among them. Without aliases, the
//! name of a variant is the one at its index, and one pass decodes the value and checks it. Otherwise further passes
//! find out which names select which variant, once for each type.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use parking_lot::RwLock;
use xxhash_rust::xxh3::xxh3_64;

use super::{Form, VARIANT_BITS};
use crate::remote::wire::Refused;

/// The combinations of names that are tried for one value. Count. A value with more combinations of aliases is read
/// unchecked. With this many, a wrong combination matches the digest for one value in 250,000.
const COMBINATIONS_MAX: usize = 4096;

/// The moves that are tried for one value. Count. With this many, a wrong move matches the digest of a tolerant form for
/// one in 1,000 values that have a renamed variant.
const MOVES_MAX: usize = 256;

/// The least `n` of a tolerant form. Its value has fewer variants than that.
const TOLERANT: u64 = 128;

/// Marks a tolerant form that has the full digest of a strict one, and no hashes. It is only read.
const FULL_TOLERANT: u64 = 2;

/// The bits of a tolerant form that hold its digest.
const TOLERANT_DIGEST: u64 = 0x7f_ffe0_0000;

/// A name that no variant has. Only a variant with `#[serde(other)]` accepts it.
const UNKNOWN_NAME: &str = "\0";

/// The variants of a value that is being encoded.
#[derive(Default)]
pub(super) struct Written {
    count: u64,
    sum: u64,
    greatest: Option<Greatest>,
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
        if let Ok(number) = u8::try_from(self.count)
            && self.greatest.as_ref().is_none_or(|greatest| index > greatest.index)
        {
            self.greatest = Some(Greatest { number, enum_name, index, name });
        }
    }

    pub(super) fn strict_bits(&self) -> u64 {
        if self.count == 0 { 0 } else { digest(self.sum) }
    }

    /// A lenient form says everything about a single variant, and a long value has no room for the digest.
    pub(super) fn tolerant_bits(&self) -> u64 {
        if (2..TOLERANT).contains(&self.count) {
            TOLERANT << 32 | short_digest(self.sum) | self.lenient_bits() & 0x1f_ffff
        } else {
            self.lenient_bits()
        }
    }

    pub(super) fn lenient_bits(&self) -> u64 {
        self.greatest.as_ref().map_or(0, |Greatest { number, enum_name, name, .. }| {
            u64::from(*number) << 32 | short(enum_name) << 16 | short(name)
        })
    }

    /// Whether a writer of these variants may have chosen this form.
    #[inline]
    fn has_form(&self, form: Form) -> bool {
        match number_of(form) {
            0 => form & !FULL_TOLERANT == self.strict_bits(),
            1..TOLERANT => form == self.lenient_bits(),
            _ => form == self.tolerant_bits(),
        }
    }
}

/// A variant as the reader meets it.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) enum_name: &'static str,
    /// The names and aliases of all variants of the reader's enum.
    pub(super) variants: &'static [&'static str],
    pub(super) index: u32,
}

impl Place {
    /// The names from its index on. Its own names are among them, since each earlier variant has at least one.
    fn later_names(&self) -> &'static [&'static str] {
        self.variants.get(self.index as usize..).unwrap_or_default()
    }
}

/// One pass of the reader over a value.
pub(super) struct Pass {
    /// The number of the current variant of the value. The first has 1.
    number: u64,
    task: Task,
}

enum Task {
    /// Selects the variants that the form covers by the name at their index, and notes these names as a writer would.
    ByName { form: Form, names: Written },
    /// Selects each variant by its index, and lists the distinct ones by the address of their names and their index.
    ByIndex(BTreeMap<(usize, u32), Found>),
    /// Stops at the variant with this number, and finds out what a name selects there.
    Probe { number: u64, name: &'static str, selected: Option<u64> },
}

/// A variant that occurs in the value, once or several times.
struct Found {
    place: Place,
    /// The number of its first occurrence.
    number: u64,
    /// The sum of the weights of its occurrences.
    weight: u64,
    /// Identifies the variant that its index selects.
    selected: u64,
}

impl Pass {
    const fn new(task: Task) -> Self {
        Self { number: 0, task }
    }

    /// Moves on to the next variant of the value. Returns the name to select it by, or `None` to use its index.
    #[inline]
    pub(super) fn name_at(&mut self, place: &Place) -> Option<&'static str> {
        self.number += 1;
        match &mut self.task {
            Task::ByName { form, names } => {
                let name = place.later_names().first().copied();
                names.add(place.enum_name, place.index, name.unwrap_or(UNKNOWN_NAME));
                let number = number_of(*form);
                name.filter(|_| !(1..TOLERANT).contains(&number) || number == self.number)
            }
            Task::ByIndex(_) => None,
            Task::Probe { number, name, .. } => (*number == self.number).then_some(*name),
        }
    }

    /// Notes which variant the type has selected. An error ends the pass.
    #[inline]
    pub(super) fn note_selected(
        &mut self,
        place: &Place,
        variant: &impl Hash,
    ) -> Result<(), Refused> {
        if matches!(self.task, Task::ByName { form, .. } if number_of(form) < TOLERANT) {
            return Ok(());
        }
        self.note_identity(place, identity(variant))
    }

    fn note_identity(&mut self, place: &Place, selected: u64) -> Result<(), Refused> {
        match &mut self.task {
            // A short digest is not proof enough that the name was not an alias of an earlier variant. In a derived
            // `Deserialize`, the discriminant of a variant is its index. Other types are left to the next pass.
            Task::ByName { .. } if Ok(selected) != isize::try_from(place.index).map(identity) => {
                return Err(Refused::new("the name may select another variant than the index"));
            }
            Task::ByIndex(found) => {
                let first = Found { place: *place, number: self.number, weight: 0, selected };
                let found =
                    found.entry((place.variants.as_ptr().addr(), place.index)).or_insert(first);
                found.weight = found.weight.wrapping_add(weight(self.number));
            }
            Task::Probe { number, selected: outcome, .. } if *number == self.number => {
                *outcome = Some(selected);
                return Err(Refused::new("the probe has ended"));
            }
            Task::ByName { .. } | Task::Probe { .. } => {}
        }
        Ok(())
    }
}

/// Decodes a value with `read`, and refuses it if a variant would be read as another one.
#[inline]
pub(super) fn read_checked<T>(
    form: Form,
    type_name: &'static str,
    read: impl Fn(&mut Pass) -> Result<T, Refused>,
) -> Result<T, Refused> {
    let form = form & ((1 << VARIANT_BITS) - 1);
    let mut by_name = Pass::new(Task::ByName { form, names: Written::default() });
    let value = read(&mut by_name);
    if value.is_ok() && matches!(&by_name.task, Task::ByName { names, .. } if names.has_form(form))
    {
        return value;
    }
    drop(value);
    let mut by_index = Pass::new(Task::ByIndex(BTreeMap::new()));
    let value = read(&mut by_index)?;
    check(form, by_index, type_name, &|pass| drop(read(pass)))?;
    Ok(value)
}

/// Checks the variants that a pass has selected by their index.
fn check(
    form: Form,
    pass: Pass,
    type_name: &'static str,
    read: &dyn Fn(&mut Pass),
) -> Result<(), Refused> {
    let Pass { number: count, task: Task::ByIndex(found) } = pass else { return Ok(()) };
    let found: Vec<_> = found.into_values().collect();
    let names_of = |variant: &Found| Names::of(variant, type_name, read);
    match number_of(form) {
        0 if form == 0 => Ok(()),
        0 if form & FULL_TOLERANT != 0 => {
            let Some(greatest) = found.iter().max_by_key(|it| it.place.index) else {
                return Ok(());
            };
            let matches = |sum| digest(sum) | FULL_TOLERANT == form;
            let has_moved = || sums_after_moves(&found, greatest).into_iter().any(matches);
            check_digest(&found, &names_of, &matches, &has_moved)
        }
        0 => check_digest(&found, &names_of, &|sum| digest(sum) == form, &|| true),
        number if number < TOLERANT || count >= TOLERANT => {
            let Some(greatest) = found.iter().find(|it| it.number == number) else { return Ok(()) };
            has_own_name(form, 0xffff, greatest, &names_of(greatest)).map(drop)
        }
        _ => {
            let greatest = found.iter().max_by_key(|it| (it.place.index, Reverse(it.number)));
            let Some(greatest) = greatest else { return Ok(()) };
            // No move explains a digest that contains an unknown name.
            if !has_own_name(form, 0x1f, greatest, &names_of(greatest))? {
                return Ok(());
            }
            let matches = |sum| short_digest(sum) == form & TOLERANT_DIGEST;
            let has_moved = || sums_after_moves(&found, greatest).into_iter().any(matches);
            check_digest(&found, &names_of, &matches, &has_moved)
        }
    }
}

/// Whether the variant with the greatest index is read under its written name. Refuses it if that name belongs to another
/// variant, or if the name of the enum differs too. `enum_mask` selects the bits that the form has for the enum.
fn has_own_name(
    form: Form,
    enum_mask: u64,
    variant: &Found,
    names: &Names,
) -> Result<bool, Refused> {
    let Place { enum_name, variants, .. } = variant.place;
    let is_written = |name: &&&str| short(name) == form & 0xffff;
    if names.own.iter().any(|name| is_written(&name)) {
        return Ok(true);
    }
    // A `Deserialize` that is written by hand may take indices only. Its names cannot be checked.
    if names.own.is_empty() {
        return Ok(false);
    }
    if let Some(name) = variants.iter().find(is_written) {
        return Err(moved(enum_name, name));
    }
    if names.takes_unknown || (short(enum_name) ^ form >> 16) & enum_mask == 0 {
        // The variant was renamed or removed: the form cannot tell which.
        return Ok(false);
    }
    Err(Refused::new(format_args!("the stored value has a different type than `{enum_name}`")))
}

/// Checks that each variant has the name that was written, or has it as an alias. If not, `is_wrong` decides.
fn check_digest(
    found: &[Found],
    names_of: &dyn Fn(&Found) -> Arc<Names>,
    matches: &dyn Fn(u64) -> bool,
    is_wrong: &dyn Fn() -> bool,
) -> Result<(), Refused> {
    let names: Vec<_> = found.iter().map(names_of).collect();
    // There are none if a `Deserialize` takes indices only.
    let combinations = names.iter().map(|names| names.own.len()).fold(1, usize::saturating_mul);
    if !(1..=COMBINATIONS_MAX).contains(&combinations)
        || sums_of_own_names(found, &names).into_iter().any(matches)
        || !is_wrong()
    {
        return Ok(());
    }
    if let Some(moved) = moved_variant(found, matches) {
        return Err(moved);
    }
    if names.iter().any(|names| names.takes_unknown) {
        return Ok(());
    }
    Err(Refused::new(
        "a stored enum variant would be read as another one, because variants were inserted, \
         removed, reordered, or renamed without `#[serde(alias)]`",
    ))
}

/// The names that select one variant of a reader.
struct Names {
    own: Vec<&'static str>,
    /// Whether it is the variant with `#[serde(other)]`, which stands for every name that the reader does not know.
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
    /// Decodes the value once for each name that it tries, so the result is kept.
    fn of(variant: &Found, type_name: &'static str, read: &dyn Fn(&mut Pass)) -> Arc<Self> {
        static KNOWN: RwLock<BTreeMap<VariantKey, Arc<Names>>> = RwLock::new(BTreeMap::new());
        let Place { variants, index, .. } = variant.place;
        let key = VariantKey {
            variants_address: variants.as_ptr().addr(),
            index: variants.len().min(index as usize),
            type_name,
        };
        if let Some(names) = KNOWN.read().get(&key) {
            return Arc::clone(names);
        }
        let selects = |name: &&'static str| {
            let mut pass = Pass::new(Task::Probe { number: variant.number, name, selected: None });
            read(&mut pass);
            matches!(pass.task, Task::Probe { selected, .. } if selected == Some(variant.selected))
        };
        let later = variant.place.later_names().iter().copied();
        let own = later.skip_while(|name| !selects(name)).take_while(selects).collect();
        let names = Arc::new(Self { own, takes_unknown: selects(&UNKNOWN_NAME) });
        KNOWN.write().insert(key, Arc::clone(&names));
        names
    }
}

/// The sum for each choice of one name for each variant.
fn sums_of_own_names(found: &[Found], names: &[Arc<Names>]) -> Vec<u64> {
    let mut sums = vec![0_u64];
    for (variant, names) in found.iter().zip(names) {
        let terms = names.own.iter().map(|name| term(variant.weight, name));
        sums = terms.flat_map(|term| sums.iter().map(move |sum| sum.wrapping_add(term))).collect();
    }
    sums
}

/// One change to the order of an enum's variants.
#[derive(Clone, Copy)]
enum Move {
    Swap,
    /// The variant has moved, and those that it has passed have closed the gap.
    Away,
    /// Another variant has taken its place, and those in between have made room.
    Aside,
    /// The variant and all later ones have moved together, as after insertions or removals.
    Shift,
}

impl Move {
    /// The reader's index of the variant that was written with `index`, if the change leads from `from` to `to`.
    fn apply(self, index: i64, from: i64, to: i64) -> i64 {
        let step = (to - from).signum();
        let is_between = (from.min(to)..=from.max(to)).contains(&index);
        match self {
            Self::Swap | Self::Away if index == from => to,
            Self::Swap | Self::Aside if index == to => from,
            Self::Away if is_between => index - step,
            Self::Aside if is_between => index + step,
            Self::Shift if index >= from => index + to - from,
            Self::Swap | Self::Away | Self::Aside | Self::Shift => index,
        }
    }
}

/// The sums that the writer would have had before one change to one enum, for the shortest moves that leave `fixed` in place.
fn sums_after_moves(found: &[Found], fixed: &Found) -> BTreeSet<u64> {
    let sum = |first: &Place, change: Move, distance: i64| {
        let from = i64::from(first.index);
        found.iter().try_fold(0_u64, |sum, Found { place, weight, number, .. }| {
            let own = i64::from(place.index);
            let is_changed = place.variants.as_ptr() == first.variants.as_ptr();
            let index = if is_changed { change.apply(own, from, from + distance) } else { own };
            let name = place.variants.get(usize::try_from(index).ok()?)?;
            (index == own || *number != fixed.number).then(|| sum.wrapping_add(term(*weight, name)))
        })
    };
    let longest = found.iter().map(|variant| variant.place.variants.len()).max().unwrap_or(0);
    let mut sums = BTreeSet::new();
    for distance in (1..).take(longest).flat_map(|distance| [distance, -distance]) {
        for first in found {
            for change in [Move::Swap, Move::Away, Move::Aside, Move::Shift] {
                sums.extend(sum(&first.place, change, distance));
                if sums.len() == MOVES_MAX {
                    return sums;
                }
            }
        }
    }
    sums
}

/// Names the variant that has another index for the reader, if a single one explains the digest.
fn moved_variant(found: &[Found], matches: &dyn Fn(u64) -> bool) -> Option<Refused> {
    let own_term = |variant: &Found| {
        variant.place.later_names().first().map_or(0, |name| term(variant.weight, name))
    };
    let sum = found.iter().map(own_term).fold(0, u64::wrapping_add);
    found.iter().find_map(|variant| {
        let others = sum.wrapping_sub(own_term(variant));
        let mut names = variant.place.variants.iter();
        let name = names.find(|name| matches(others.wrapping_add(term(variant.weight, name))))?;
        Some(moved(variant.place.enum_name, name))
    })
}

fn moved(enum_name: &str, name: &str) -> Refused {
    Refused::new(format_args!(
        "`{enum_name}::{name}` would be read as another variant, since variants were inserted, \
         removed or reordered, or an earlier variant has `#[serde(skip)]`"
    ))
}

fn identity(variant: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    variant.hash(&mut hasher);
    hasher.finish()
}

/// The `n` of a form without its kinds.
const fn number_of(form: Form) -> u64 {
    form >> 32
}

/// The factor for the variant with this number, so that the order of the names counts.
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
    (sum >> 32 | 1) & !FULL_TOLERANT
}

/// The 18 bits of a tolerant form's digest, in their place.
const fn short_digest(sum: u64) -> u64 {
    sum >> 25 & TOLERANT_DIGEST
}

/// The 16 bits that a lenient form has for a name.
fn short(name: &str) -> u64 {
    xxh3_64(name.as_bytes()) >> 48
}

#[cfg(test)]
mod tests;
