//! Values of stored types, made up or given by the test, and encoded as a node would store them.

use std::any::type_name;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings::internal::testing::if_tables;
use starlings_runtime::internal::builder::NodeParts;
use starlings_runtime::internal::services::{
    Form, NAMED_FORM, NodeForServices, ReadBack, StoreError, decode_kept,
};
use starlings_runtime::internal::simulator::{Shape, make_up_values};
use starlings_runtime::{Incarnation, Node, NodeInstance};
use tokio::runtime::{Builder, Runtime};

use super::describer::{Encoding, describe, describe_raw};
use super::part::Part;
use super::replay::{Opaque, Refusal, replay};
use super::{SchemaError, outline};

/// The size limit of a value in a table. It also applies in a build without tables, so that features do not change a lock file.
const VALUE_BYTES_MAX: usize = 1 << 20;

if_tables!({
    const _: () = assert!(VALUE_BYTES_MAX == starlings::tables::VALUE_BYTES_MAX);
});

const PANICKED: &str = "its `Deserialize` panicked";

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

type Encode = dyn Fn(&Writer, Stores) -> Result<Vec<Encoded>, Unstored>;

/// Where the values of a type may be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stores {
    /// In a table, which reads a value back, and falls back to the other encoding if it must.
    Rows,
    /// As saved state, which does the same, but refuses a field that is written and not read.
    States,
    /// Also in caches and handoffs, which do neither.
    All,
}

/// Why a value cannot be stored.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unstored {
    #[error("{0}")]
    Anywhere(String),
    #[error(
        "it can be saved, but not cached or handed on ({0}); if the type is only saved, declare it with `saved` instead \
         of `stored`"
    )]
    InCaches(String),
}

/// The functions of a stored type, as values.
#[derive(Debug)]
pub(super) struct StoredType {
    pub(super) shape: Shape,
    pub(super) stores: Stores,
    read_raw: fn(&Encoded, Encoding) -> Result<Part, String>,
    replay: for<'a> fn(&'a Part, Encoding, &Opaque<'a>) -> Result<Part, Refusal>,
    store: Store,
    make_up: fn(&Writer, Stores) -> Coverage,
}

type Store = fn(&Part, Encoding, &Writer, Stores) -> Result<Vec<Encoded>, Unstored>;

/// Values of one type.
#[derive(Default)]
struct Coverage {
    /// The encodings of each value; that of a table comes first.
    encoded: Vec<Vec<Encoded>>,
    described: Vec<Part>,
    /// Whether they are known to have every variant.
    is_complete: bool,
    /// Set if a cache cannot store one of them.
    uncached: Option<Unstored>,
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
            encode: Box::new(move |writer, stores| writer.encode(&value, stores)),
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
    pub(super) fn of<T: Serialize + DeserializeOwned>(stores: Stores) -> Self {
        Self {
            shape: Shape::of::<T>(),
            stores,
            read_raw: |encoded, encoding| {
                describe_raw(&decode_kept::<T>(&encoded.bytes, encoded.form)?, encoding)
            },
            replay: |raw, encoding, opaque| {
                describe_raw(&replay::<T>(raw, encoding, opaque)?, encoding)
                    .map_err(|_| Refusal::default())
            },
            store: |raw, encoding, writer, stores| {
                let value = replay::<T>(raw, encoding, &Opaque::default());
                writer.encode(&value.map_err(|why| Unstored::Anywhere(why.to_string()))?, stores)
            },
            make_up: make_up::<T>,
        }
    }

    /// Decodes a value as a node of this build would, and describes the result.
    pub(super) fn read(&self, encoded: &Encoded) -> Result<Part, String> {
        self.read_raw(encoded, encoded.encoding()).map(Part::condensed)
    }

    /// Like `read`, but returns the raw description of the given representation.
    pub(super) fn read_raw(&self, encoded: &Encoded, encoding: Encoding) -> Result<Part, String> {
        catch_unwind(|| (self.read_raw)(encoded, encoding))
            .unwrap_or_else(|_| Err(PANICKED.to_owned()))
    }

    /// Offers a raw description to the type, and returns that of the value which the type has made of it.
    pub(super) fn replay<'a>(
        &self,
        raw: &'a Part,
        encoding: Encoding,
        opaque: &Opaque<'a>,
    ) -> Result<Part, Refusal> {
        let replay = AssertUnwindSafe(|| (self.replay)(raw, encoding, opaque));
        catch_unwind(replay).unwrap_or_else(|_| Err(Refusal::default()))
    }

    /// Encodes the value that has this raw description.
    pub(super) fn store(
        &self,
        raw: &Part,
        encoding: Encoding,
        writer: &Writer,
    ) -> Result<Vec<Encoded>, Unstored> {
        let store = AssertUnwindSafe(|| (self.store)(raw, encoding, writer, self.stores));
        catch_unwind(store).unwrap_or_else(|_| Err(Unstored::Anywhere(PANICKED.to_owned())))
    }

    /// Returns the encodings of values that together have every variant: made-up ones, and then the `given` ones.
    pub(super) fn samples(
        &self,
        entry: &str,
        writer: &Writer,
        given: &[&Sample],
    ) -> Result<Vec<Vec<Encoded>>, SchemaError> {
        let made_up = catch_unwind(AssertUnwindSafe(|| (self.make_up)(writer, self.stores)));
        let mut coverage = made_up.unwrap_or_default();
        if let Some(reason) = coverage.uncached.as_ref().map(Unstored::to_string) {
            return Err(SchemaError::BadSample { type_name: self.shape.type_name(), reason });
        }
        for sample in given {
            let encoded = (sample.encode)(writer, self.stores);
            coverage.encoded.push(encoded.map_err(|why| sample.refused(why.to_string()))?);
            coverage.described.push(sample.described()?.clone());
        }
        let outline = outline::describe(&self.shape.outline());
        let Some(unseen) = coverage.unseen(&outline, !given.is_empty()) else {
            return Ok(coverage.encoded);
        };
        let entry = entry.to_owned();
        let type_name = self.shape.type_name();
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
fn make_up<T: Serialize + DeserializeOwned>(writer: &Writer, stores: Stores) -> Coverage {
    let mut coverage = Coverage::default();
    let mut are_all_stored = true;
    let has_all_variants = make_up_values(|value: &T| {
        let (encoded, described) =
            match (writer.encode(value, stores), describe(value, Encoding::Positional)) {
                (Ok(encoded), Ok(described)) => (encoded, described),
                (encoded, _) => {
                    if let Err(why @ Unstored::InCaches(_)) = encoded {
                        coverage.uncached = Some(why);
                    }
                    are_all_stored = false;
                    return;
                }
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
        if !has_named_values {
            parts.positional_values();
        }
        let node = {
            let _entered = runtime.enter();
            parts.start()
        };
        Self { node, runtime: Some(runtime) }
    }

    pub(super) fn has_named_values(&self) -> bool {
        self.node.has_named_values()
    }

    pub(super) fn setting(&self) -> &'static str {
        if self.has_named_values() { "named" } else { "positional" }
    }

    /// Encodes a value as a table does, and then as a cache does if the result differs.
    fn encode<T: Serialize + DeserializeOwned>(
        &self,
        value: &T,
        stores: Stores,
    ) -> Result<Vec<Encoded>, Unstored> {
        let row = self.encode_for(value, &[ReadBack::unchanged::<T>()]);
        let mut encoded = vec![row.map_err(Unstored::Anywhere)?];
        if stores != Stores::Rows {
            self.encode_for(value, &[ReadBack::of::<T>()]).map_err(Unstored::Anywhere)?;
        }
        if stores == Stores::All {
            let entry = self.encode_for(value, &[]).map_err(Unstored::InCaches)?;
            decode_kept::<T>(&entry.bytes, entry.form).map_err(Unstored::InCaches)?;
            encoded.push(entry);
            encoded.dedup();
        }
        Ok(encoded)
    }

    fn encode_for<T: Serialize>(&self, value: &T, readers: &[ReadBack]) -> Result<Encoded, String> {
        match self.node.encode_stored(value, VALUE_BYTES_MAX, readers) {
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
