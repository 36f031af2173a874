//! Whether values arrive as what they were.
//!
//! serde does not promise that `Deserialize` reads what `Serialize` writes into a format without names:
//! `#[serde(skip)]` on a variant shifts the indices of those behind it at one end only, and untagged enums
//! decode from no such format at all. So each type is looked at once, with values that are made up: each
//! is encoded, decoded and encoded again. Where all variants come back as they were, nothing more is done.
//! Where one does not, each value of the program's takes that trip before it is sent. Where a type refuses what
//! is made up for it, those do that have made a [choice](choices) which none before them had.

mod choices;

use std::sync::OnceLock;

use choices::{Choices, Known};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::panics::catch_panic;
use crate::remote::fingerprint::{Probe, Survey};
use crate::remote::wire::{self, Refused};

/// What is known of how the values of one type travel. The macros keep one for each.
#[derive(Debug, Default)]
pub struct RoundTrip(OnceLock<Verdict>);

#[derive(Debug)]
enum Verdict {
    /// All its values travel.
    Always,
    /// It refuses what is made up for it. These choices of its values came back.
    Learning(Box<Known>),
    /// Some of its values do not travel.
    NotAlways,
}

/// A value that is sent. What is done with it beside sending it is compiled once for all types.
trait Sent {
    fn put(&self, out: &mut Vec<u8>, choices: &mut Choices<'_>) -> Result<(), Refused>;
}

impl<T: Serialize> Sent for T {
    fn put(&self, out: &mut Vec<u8>, choices: &mut Choices<'_>) -> Result<(), Refused> {
        wire::append_noting(self, out, choices)
    }
}

/// How values of a type come to be.
struct Source {
    type_name: &'static str,
    made_up: fn(Probe<'_>) -> Option<Box<dyn Sent>>,
    read: fn(&[u8]) -> Option<Box<dyn Sent>>,
}

impl Source {
    fn of<T: Serialize + DeserializeOwned + 'static>() -> Self {
        Self {
            type_name: std::any::type_name::<T>(),
            made_up: |probe| Some(Box::new(T::deserialize(probe).ok()?)),
            read: |bytes| Some(Box::new(wire::decode::<T>(bytes).ok()?)),
        }
    }

    /// What is encoded of the value that these bytes are read as.
    fn returned(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        encoded(&*(self.read)(bytes)?).ok()
    }

    fn verdict(&self) -> Verdict {
        let mut is_shifted = false;
        let (_, is_done) = Survey::of(self.made_up, |value| {
            // One that does not serialize says nothing: that may be the fault of the value.
            let Ok(bytes) = encoded(&**value) else { return false };
            is_shifted = self.returned(&bytes).is_none_or(|again| again != bytes);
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
    /// Of a type that was not looked at.
    #[must_use]
    pub const fn new() -> Self {
        Self(OnceLock::new())
    }

    /// Appends a value that will arrive as what it is.
    #[inline]
    pub(crate) fn append<T: Serialize + DeserializeOwned + 'static>(
        &self,
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        match self.0.get() {
            Some(Verdict::Always) => wire::append_noting(value, out, ()),
            _ => self.append_doubted(value, &Source::of::<T>(), out),
        }
    }

    fn append_doubted(
        &self,
        value: &dyn Sent,
        source: &Source,
        out: &mut Vec<u8>,
    ) -> Result<(), Refused> {
        let verdict = self.0.get().unwrap_or_else(|| {
            // Outside of the lock: the program's code runs, which may send such a value itself.
            let found = catch_panic(|| source.verdict());
            self.0.get_or_init(|| found.unwrap_or_else(|_| Verdict::Learning(Box::default())))
        });
        let begins = out.len();
        let known = if let Verdict::Learning(known) = verdict { Some(&**known) } else { None };
        let mut choices = Choices::of(known);
        value.put(out, &mut choices)?;
        if choices.are_known || matches!(verdict, Verdict::Always) {
            return Ok(());
        }
        let bytes = out.get(begins..).unwrap_or_default();
        let again = source.returned(bytes);
        let is_same = again.is_some_and(|again| match verdict {
            // A type may tidy its values up as they are decoded: what it has tidied up has to stay as it is.
            Verdict::Learning(_) => {
                source.returned(&again).is_some_and(|settled| are_alike(&again, &settled))
            }
            Verdict::Always | Verdict::NotAlways => are_alike(bytes, &again),
        });
        if !is_same {
            return Err(why(&choices, source));
        }
        value.put(&mut Vec::new(), &mut Choices::added_to(known))
    }
}

/// Encodes a value that will arrive as what it is, or says why it is not.
pub(crate) fn encode<T: Serialize + DeserializeOwned + 'static>(
    trip: Option<&RoundTrip>,
    value: &T,
) -> Result<Vec<u8>, String> {
    let (mut bytes, mut why, unknown) = (Vec::new(), None, RoundTrip::new());
    let encoded = wire::encoded(|| {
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

/// Why a value with these choices does not travel.
#[cold]
fn why(choices: &Choices<'_>, source: &Source) -> Refused {
    let (survey, _) = Survey::of(source.made_up, |_| true);
    let is_shifted = |(name, index, variant): &&(&str, u32, &str)| {
        let index = usize::try_from(*index).unwrap_or(usize::MAX);
        let mut read = survey.enums.iter().filter(|read| read.name == *name).peekable();
        read.peek().is_some() && read.all(|read| read.variants.get(index) != Some(variant))
    };
    let type_name = source.type_name;
    if let Some((name, _, variant)) = choices.variants.iter().find(is_shifted) {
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

fn encoded(value: &dyn Sent) -> Result<Vec<u8>, Refused> {
    let mut bytes = Vec::new();
    value.put(&mut bytes, &mut Choices::of(None))?;
    Ok(bytes)
}

/// Whether they are the same, but for the order in which a `HashMap` gives what is in it.
pub(crate) fn are_alike(first: &[u8], second: &[u8]) -> bool {
    let sorted = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        bytes.sort_unstable();
        bytes
    };
    first == second || (first.len() == second.len() && sorted(first) == sorted(second))
}

#[cfg(test)]
mod tests;
