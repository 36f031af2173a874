//! Values of stored types, made up or given by the test, and encoded as a node would store them.

use std::any::type_name;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings::tables::VALUE_BYTES_MAX;
use starlings_runtime::{
    Form, Incarnation, NAMED_FORM, Node, NodeInstance, NodeParts, ReadBack, Shape, StoreError,
    decode_kept, make_up_values,
};
use tokio::runtime::{Builder, Runtime};

use super::describer::{Encoding, describe};
use super::part::Part;
use super::{SchemaError, outline};

/// A value as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Encoded {
    pub(super) bytes: Vec<u8>,
    pub(super) form: Form,
}

/// A value that the test has given.
pub(super) struct Sample {
    pub(super) type_name: &'static str,
    described: Result<Part, String>,
    encode: Box<Encode>,
}

type Encode = dyn Fn(&Writer) -> Result<Encoded, String>;

/// The functions of a stored type, as values.
#[derive(Debug)]
pub(super) struct StoredType {
    pub(super) shape: Shape,
    read: fn(&Encoded) -> Result<Part, String>,
    make_up: fn(&Writer) -> Coverage,
}

/// Values of one type.
#[derive(Default)]
struct Coverage {
    encoded: Vec<Encoded>,
    described: Vec<Part>,
    /// Whether they are known to have every variant.
    is_complete: bool,
}

/// A node that only encodes values. Its runtime never runs.
pub(super) struct Writer {
    node: Node,
    runtime: Option<Runtime>,
}

impl Encoded {
    pub(super) const fn encoding(&self) -> Encoding {
        if self.form == NAMED_FORM { Encoding::Named } else { Encoding::Positional }
    }
}

impl Sample {
    pub(super) fn new<T: Serialize + DeserializeOwned + 'static>(value: T) -> Self {
        Self {
            type_name: type_name::<T>(),
            described: describe(&value, Encoding::Positional),
            encode: Box::new(move |writer| writer.encode(&value)),
        }
    }

    pub(super) fn described(&self) -> Result<&Part, SchemaError> {
        self.described.as_ref().map_err(|reason| self.refused(reason.clone()))
    }

    const fn refused(&self, reason: String) -> SchemaError {
        SchemaError::BadSample { type_name: self.type_name, reason }
    }
}

impl fmt::Debug for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sample").field(&self.type_name).finish()
    }
}

impl StoredType {
    pub(super) fn of<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            shape: Shape::of::<T>(),
            read: |encoded| {
                describe(&decode_kept::<T>(&encoded.bytes, encoded.form)?, encoded.encoding())
            },
            make_up: make_up::<T>,
        }
    }

    /// Decodes a value as a node of this build would, and describes the result.
    pub(super) fn read(&self, encoded: &Encoded) -> Result<Part, String> {
        catch_unwind(|| (self.read)(encoded))
            .unwrap_or_else(|_| Err("its `Deserialize` panicked".to_owned()))
    }

    /// Returns values that together have every variant: made-up ones, and then the `given` ones.
    pub(super) fn samples(
        &self,
        entry: &str,
        writer: &Writer,
        given: &[&Sample],
    ) -> Result<Vec<Encoded>, SchemaError> {
        let made_up = catch_unwind(AssertUnwindSafe(|| (self.make_up)(writer)));
        let mut coverage = made_up.unwrap_or_default();
        for sample in given {
            coverage.encoded.push((sample.encode)(writer).map_err(|why| sample.refused(why))?);
            coverage.described.push(sample.described()?.clone());
        }
        let outline = outline::describe(&self.shape.outline());
        let Some(unseen) = coverage.unseen(&outline, !given.is_empty()) else {
            return Ok(coverage.encoded);
        };
        let (entry, type_name) = (entry.to_owned(), self.shape.type_name());
        Err(SchemaError::NeedsSample { entry, type_name, unseen })
    }
}

impl Coverage {
    /// Names a part of the type that none of the values has.
    fn unseen(&self, outline: &Part, has_given: bool) -> Option<String> {
        if !self.is_complete {
            let variant = self.unseen_variant(outline).filter(|_| !self.described.is_empty());
            if variant.is_some() || !has_given {
                return variant.or_else(|| Some("its content".to_owned()));
            }
        }
        let values: Vec<_> = self.described.iter().collect();
        outline::unfilled(outline, &values, "value").map(|path| format!("the content of `{path}`"))
    }

    fn unseen_variant(&self, outline: &Part) -> Option<String> {
        let seen: Vec<_> = self.described.iter().flat_map(Part::all).collect();
        let is_seen = |name, index: usize| {
            seen.iter()
                .any(|it| it.enum_name() == Some(name) && it.value == Some(index.to_string()))
        };
        outline.all().into_iter().find_map(|part| {
            let name = part.enum_name()?;
            let (_, variant) = part.parts.iter().enumerate().find(|(at, _)| !is_seen(name, *at))?;
            Some(format!("`{name}::{}`", variant.label))
        })
    }
}

/// Keeps only the values that show a part of the type which no earlier one has.
fn make_up<T: Serialize + DeserializeOwned>(writer: &Writer) -> Coverage {
    let (mut coverage, mut are_all_stored) = (Coverage::default(), true);
    let has_all_variants = make_up_values(|value: &T| {
        let (Ok(encoded), Ok(described)) =
            (writer.encode(value), describe(value, Encoding::Positional))
        else {
            are_all_stored = false;
            return;
        };
        let mut all: Vec<_> = coverage.described.iter().collect();
        let known = Part::type_of(&all);
        all.push(&described);
        if Part::type_of(&all) != known {
            coverage.encoded.push(encoded);
            coverage.described.push(described);
        }
    });
    Coverage { is_complete: has_all_variants && are_all_stored, ..coverage }
}

impl Writer {
    pub(super) fn start(has_named_values: bool) -> Self {
        let runtime = Builder::new_current_thread().enable_time().build();
        let runtime = runtime.expect("a runtime without threads and sockets needs no resources");
        let mut parts = node_parts();
        if has_named_values {
            parts.named_values();
        }
        let node = {
            let _entered = runtime.enter();
            parts.start()
        };
        Self { node, runtime: Some(runtime) }
    }

    pub(super) fn setting(&self) -> &'static str {
        if self.node.has_named_values() { "named" } else { "positional" }
    }

    /// Encodes a value as a table does.
    fn encode<T: Serialize + DeserializeOwned>(&self, value: &T) -> Result<Encoded, String> {
        match self.node.encode_stored(value, VALUE_BYTES_MAX, &[ReadBack::unchanged::<T>()]) {
            Ok((bytes, form)) => Ok(Encoded { bytes, form }),
            Err(StoreError::BadValue(reason)) => Err(reason),
            Err(StoreError::TooLarge { bytes }) => {
                Err(format!("it has {bytes} bytes, but the limit is {VALUE_BYTES_MAX}"))
            }
        }
    }
}

impl Drop for Writer {
    /// A plain drop of the runtime would panic in an asynchronous test.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

pub(super) fn node_parts() -> NodeParts {
    let node = "schemas@lock".parse().expect("this is a valid node name");
    NodeParts::new(NodeInstance { node, incarnation: Incarnation(1) })
}
