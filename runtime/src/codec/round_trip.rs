//! Checks that a value survives the round trip through serialization before it is sent.
//!
//! serde does not promise that `Deserialize` reads what `Serialize` writes in a format without names. For example,
//! `#[serde(skip)]` on a variant shifts the indices of later variants on one side only, and untagged enums cannot be
//! decoded from such a format at all. So each type is tested once with sample values, each of which is encoded, decoded
//! and encoded again. There are three outcomes:
//!
//! - If all variants survive, the type needs no further checks.
//! - If one does not, every value of the type is checked before it is sent.
//! - If the type rejects the samples, a value is checked if it makes a [choice](choices) that no earlier value made.
//!
//! A value that does not survive is sent with the names of its fields and variants instead.

mod choices;

use std::sync::OnceLock;

use choices::{Choices, ChosenVariant, Known};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::fingerprint::{Probe, Survey};
use crate::codec::nesting::{LEVELS_MAX, UNCHECKED_LEVELS_MAX};
use crate::codec::{self, Refused, by_name};
use crate::panics::catch_panic;

/// Caches whether the values of one type survive the round trip. The macros keep one for each type.
#[derive(Debug, Default)]
pub struct RoundTrip(OnceLock<Verdict>);

#[derive(Debug)]
enum Verdict {
    /// All values survive.
    Always,
    /// The type rejects the samples. These are the choices that have survived in real values so far.
    Learning(Box<Known>),
    /// Some values do not survive.
    NotAlways,
}

/// A type-erased value, so that the checking code is compiled once for all types.
trait ErasedValue {
    fn put(
        &self,
        out: &mut Vec<u8>,
        choices: &mut Choices<'_>,
        levels_max: usize,
    ) -> Result<(), Refused>;
}

impl<T: Serialize> ErasedValue for T {
    fn put(
        &self,
        out: &mut Vec<u8>,
        choices: &mut Choices<'_>,
        levels_max: usize,
    ) -> Result<(), Refused> {
        codec::append_observed(self, out, choices, levels_max)
    }
}

/// The ways to construct a value of one type: from samples, or from bytes.
struct Constructors {
    type_name: &'static str,
    make_sample: fn(Probe<'_>) -> Option<Box<dyn ErasedValue>>,
    read: fn(&[u8]) -> Option<Box<dyn ErasedValue>>,
}

impl Constructors {
    fn of<T: Serialize + DeserializeOwned + 'static>() -> Self {
        Self {
            type_name: std::any::type_name::<T>(),
            make_sample: Self::make_sample::<T>,
            read: Self::read::<T>,
        }
    }

    fn make_sample<T: Serialize + DeserializeOwned + 'static>(
        probe: Probe<'_>,
    ) -> Option<Box<dyn ErasedValue>> {
        Some(Box::new(T::deserialize(probe).ok()?))
    }

    fn read<T: Serialize + DeserializeOwned + 'static>(
        bytes: &[u8],
    ) -> Option<Box<dyn ErasedValue>> {
        Some(Box::new(codec::decode::<T>(bytes).ok()?))
    }

    /// Decodes these bytes, and encodes the resulting value again.
    fn reencoded(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        encoded(&*(self.read)(bytes)?).ok()
    }

    fn verdict(&self) -> Verdict {
        let mut is_shifted = false;
        let (_, is_done) = Survey::of(self.make_sample, |value| {
            // A sample that cannot be serialized proves nothing about the type, because the sample may be at fault.
            let Ok(bytes) = encoded(&**value) else { return false };
            is_shifted = self.reencoded(&bytes).is_none_or(|again| again != bytes);
            !is_shifted
        });
        match (is_done, is_shifted) {
            (true, _) => Verdict::Always,
            (false, true) => Verdict::NotAlways,
            (false, false) => Verdict::Learning(Box::default()),
        }
    }
}

impl RoundTrip {
    /// Creates the cache for a type that has not been tested yet.
    #[must_use]
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Appends a value in postcard if it survives the round trip, and otherwise [with its names](by_name).
    #[inline]
    pub(crate) fn append<T: Serialize + DeserializeOwned + 'static>(
        &self,
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let begins = out.len();
        let appended = match self.0.get() {
            Some(Verdict::Always) => codec::append_observed(value, out, (), UNCHECKED_LEVELS_MAX),
            _ => self.append_verified(value, &Constructors::of::<T>(), UNCHECKED_LEVELS_MAX, out),
        };
        if appended.is_ok() && !out.get(begins..).is_some_and(by_name::is_marked) {
            return Ok(());
        }

        out.truncate(begins);
        self.append_again(appended.err(), value, &Constructors::of::<T>(), out, &|refused, out| {
            by_name::append_marked(value, refused, out)
        })
    }

    /// Appends a value whose first postcard form was refused, or looks like a marked value.
    fn append_again(
        &self,
        mut refused: Option<Refused>,
        value: &dyn ErasedValue,
        constructors: &Constructors,
        out: &mut Vec<u8>,
        append_marked: AppendMarked<'_>,
    ) -> Result<(), Refused> {
        if refused.as_ref().is_some_and(Refused::is_too_deep) {
            let begins = out.len();
            refused = match self.append_verified(value, constructors, LEVELS_MAX, out) {
                Ok(()) if !out.get(begins..).is_some_and(by_name::is_marked) => {
                    return Ok(());
                }
                Err(refused) if refused.is_too_deep() => return Err(refused),
                other => other.err(),
            };
            out.truncate(begins);
        }
        append_marked(refused, out)
    }

    fn append_verified(
        &self,
        value: &dyn ErasedValue,
        constructors: &Constructors,
        levels_max: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let verdict = self.0.get().unwrap_or_else(|| {
            // Compute this outside of `get_or_init`, because it runs the program's code, which may itself send such a
            // value.
            let found = catch_panic(|| constructors.verdict());
            self.0.get_or_init(|| found.unwrap_or_else(|_| Verdict::Learning(Box::default())))
        });
        let begins = out.len();
        let known = if let Verdict::Learning(known) = verdict { Some(&**known) } else { None };
        let mut choices = Choices::of(known);
        value.put(out, &mut choices, levels_max)?;
        let bytes = out.get(begins..).unwrap_or_default();
        if choices.are_known || matches!(verdict, Verdict::Always) {
            if levels_max > UNCHECKED_LEVELS_MAX && (constructors.read)(bytes).is_none() {
                return Err(Refused::new("the value is nested too deeply to be decoded"));
            }
            return Ok(());
        }
        let again = constructors.reencoded(bytes);
        let is_same = again.is_some_and(|again| match verdict {
            // A type may normalize its values while decoding, so require only that a second round trip changes nothing.
            Verdict::Learning(_) => constructors
                .reencoded(&again)
                .is_some_and(|settled| have_same_bytes(&again, &settled)),
            Verdict::Always | Verdict::NotAlways => have_same_bytes(bytes, &again),
        });
        if !is_same {
            return Err(explain(&choices, constructors));
        }
        value.put(&mut Vec::new(), &mut Choices::added_to(known), levels_max)
    }
}

/// Appends a value with its names. The first argument says why postcard cannot carry it.
type AppendMarked<'a> = &'a dyn Fn(Option<Refused>, &mut Vec<u8>) -> Result<(), Refused>;

/// Whether a type has samples, and all of them survive the round trip. They may miss a deeply nested variant.
pub(crate) fn samples_survive<T: Serialize + DeserializeOwned + 'static>() -> bool {
    let constructors = Constructors::of::<T>();
    let mut survives = false;
    let (survey, _) = Survey::of(constructors.make_sample, |value| {
        survives =
            encoded(&**value).is_ok_and(|bytes| constructors.reencoded(&bytes) == Some(bytes));
        survives
    });
    survives && !survey.asks_any
}

/// Encodes a value. Fails with the reason if the value would not survive the round trip.
pub(crate) fn encode<T: Serialize + DeserializeOwned + 'static>(
    trip: Option<&RoundTrip>,
    value: &T,
) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut why = None;
    let unknown = RoundTrip::new();
    let encoded = codec::encoded(|| {
        trip.unwrap_or(&unknown).append(value, &mut bytes).map_err(|refused| {
            why = Some(refused.to_string());
            refused.into()
        })
    });
    match encoded {
        Ok(()) => Ok(bytes),
        Err(error) => Err(why.unwrap_or_else(|| error.to_string())),
    }
}

/// Explains why a value with these choices does not survive the round trip.
#[cold]
fn explain(choices: &Choices<'_>, constructors: &Constructors) -> Refused {
    let (survey, _) = Survey::of(constructors.make_sample, |_| true);
    let is_shifted = |chosen: &&ChosenVariant| {
        let index = usize::try_from(chosen.index).unwrap_or(usize::MAX);
        let mut read = survey.enums.iter().filter(|read| read.name == chosen.enum_name).peekable();
        read.peek().is_some() && read.all(|read| read.variants.get(index) != Some(&chosen.name))
    };
    let type_name = constructors.type_name;
    if let Some(ChosenVariant { enum_name: name, name: variant, .. }) =
        choices.variants.iter().find(is_shifted)
    {
        return Refused::new(format_args!(
            "`{name}::{variant}` in `{type_name}` would be read as another variant, or fail to \
             decode: variants with `#[serde(skip)]` must come after all others"
        ));
    }
    if survey.asks_any {
        return Refused::new(format_args!(
            "`{type_name}` cannot be decoded by the receiver: {}",
            Refused::any()
        ));
    }
    Refused::new(format_args!(
        "`{type_name}` would be read as a different value, or fail to decode: its `Deserialize` \
         does not match its `Serialize`, for example because a field has only one of \
         `#[serde(skip_serializing)]` and `#[serde(skip_deserializing)]`"
    ))
}

fn encoded(value: &dyn ErasedValue) -> Result<Vec<u8>, Refused> {
    let mut bytes = Vec::new();
    value.put(&mut bytes, &mut Choices::of(None), LEVELS_MAX)?;
    Ok(bytes)
}

/// Whether two encodings have the same bytes in any order. The order is ignored because that of a `HashMap` varies.
pub(crate) fn have_same_bytes(first: &[u8], second: &[u8]) -> bool {
    let sorted = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        bytes.sort_unstable();
        bytes
    };
    first == second || (first.len() == second.len() && sorted(first) == sorted(second))
}

#[cfg(test)]
mod tests;
