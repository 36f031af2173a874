//! How the stored arguments of a job are matched with the parameters of its function, and how they are shown.
//!
//! The arguments are stored as `()`, a bare value or a tuple, which every release reads. Their names are stored beside them,
//! separated by commas. A job in the format without names has none.
//!
//! An argument whose name is gone falls back to its position, because renaming a parameter has always been safe. The
//! schema lock cannot know whether every job has names, so it reports a moved parameter as `Misread`. Putting hashes of
//! the names in the job's id would need no support from stores, but hashes can collide, and a cron job keeps its id
//! when it is declared again.

use std::fmt;
use std::marker::PhantomData;

use parking_lot::RwLock;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, IgnoredAny, IntoDeserializer as _, SeqAccess,
};
use serde::{Deserializer, Serialize};
use serde_json::Value;
use starlings_runtime::internal::durable::ArgumentMatch;
use starlings_runtime::internal::jobs::NodeForJobs;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::internal::services::{NAMED_FORM, NodeForServices, decode_kept};
use starlings_runtime::{ExitReason, Node, RemoteFunction};

use super::{Job, trace};
use crate::proto::wire::{Payload, truncated};
use crate::store::StoredJob;

/// The parameters of a job's function: a [`Job`], and up to four others.
///
/// A stored argument goes to the parameter that has its name, so parameters may be reordered. An argument whose name is gone goes
/// to the parameter at its position if that one is new, and is otherwise ignored, which needs named values. A parameter without
/// an argument must be an `Option`, and is `None`. Leading underscores are not part of a name.
///
/// So removing one parameter and adding another in its place counts as a renaming, and adding it elsewhere fails the attempt.
/// Arguments are matched by position alone if the job was stored without names, or if its store does not keep
/// [their names](crate::store::Addition::parameters), as in schema 4 of Postgres.
#[diagnostic::on_unimplemented(
    message = "a function with the parameters `{Self}` cannot be a job",
    note = "the first parameter must be `job: Job`, and at most four others may follow"
)]
pub trait JobArgs {
    /// What is stored: `()`, the one other argument, or a tuple of the others.
    type Stored: Serialize + DeserializeOwned + 'static;

    #[doc(hidden)]
    fn join(job: Job, stored: Self::Stored) -> Self;

    /// Reads each stored argument into the parameter whose index `targets` has at its position.
    #[doc(hidden)]
    fn rearrange<'de, S: SeqAccess<'de>>(
        mut stored: S,
        targets: &[Option<usize>],
    ) -> Result<Self::Stored, S::Error> {
        targets.iter().try_for_each(|_| stored.next_element::<IgnoredAny>().map(drop))?;
        or_none(None)
    }
}

impl JobArgs for Job {
    type Stored = ();

    fn join(job: Job, (): ()) -> Self {
        job
    }
}

macro_rules! job_args {
    ($(($($type:ident $name:ident $index:tt),*))*) => {$(
        #[allow(unused_parens, clippy::needless_question_mark, reason = "a single argument is stored bare")]
        impl<$($type: Serialize + DeserializeOwned + 'static),*> JobArgs for (Job, $($type),*) {
            type Stored = ($($type),*);

            fn join(job: Job, ($($name),*): Self::Stored) -> Self {
                (job, $($name),*)
            }

            fn rearrange<'de, S: SeqAccess<'de>>(mut stored: S, targets: &[Option<usize>]) -> Result<Self::Stored, S::Error> {
                $(let mut $name = None;)*
                for target in targets {
                    match target {
                        $(Some($index) => $name = stored.next_element()?,)*
                        _ => drop(stored.next_element::<IgnoredAny>()?),
                    }
                }
                Ok(($(or_none::<$type, S::Error>($name)?),*))
            }
        }
    )*};
}

job_args!((A a 0) (A a 0, B b 1) (A a 0, B b 1, C c 2) (A a 0, B b 1, C c 2, D d 3));

fn or_none<T: DeserializeOwned, E: de::Error>(found: Option<T>) -> Result<T, E> {
    let missing =
        |_: E| E::custom("a parameter that the job has no argument for must be an `Option`");
    found.map_or_else(|| T::deserialize(().into_deserializer()).map_err(missing), Ok)
}

/// The names of a function's parameters after the `Job`.
pub(crate) fn parameters_of<F: RemoteFunction>() -> &'static str {
    F::PARAMETERS.split_once(',').map_or("", |(_job, others)| others)
}

fn names(parameters: &str) -> Vec<&str> {
    parameters.split_terminator(',').map(|name| name.trim_start_matches('_')).collect()
}

/// Decodes arguments that were stored under the names `stored`.
pub(crate) fn read<F: RemoteFunction<Args: JobArgs>>(
    node: &Node,
    args: &Payload,
    stored: &str,
) -> Result<<F::Args as JobArgs>::Stored, String> {
    let rearranged = |targets: Vec<Option<usize>>| {
        // In MessagePack, `()` and a bare value become arrays. In postcard, they have the same bytes as tuples.
        let bytes = match (args.form, targets.len(), &*args.bytes) {
            (NAMED_FORM, 0, [0xC0]) => &[0x90][..],
            (NAMED_FORM, 1, bare) => &[&[0x91], bare].concat(),
            (_, _, tuple) => tuple,
        };
        node.read_seeded(&Rearranged::<F::Args> { targets, args: PhantomData }, bytes, args.form)
    };
    let wanted = parameters_of::<F>();
    if stored.is_empty() || stored == wanted {
        // A job without names may lack the last parameters.
        let with_fewer = |len| rearranged((0..len).map(Some).collect()).ok();
        let fewer =
            || (0..names(wanted).len()).rev().filter(|_| stored.is_empty()).find_map(with_fewer);
        return node.read_kept(&args.bytes, args.form).or_else(|why| fewer().ok_or(why));
    }
    let ArgumentMatch { targets, is_ambiguous } =
        ArgumentMatch::new(&names(stored), &names(wanted));
    let failed = |why: &str| format!("the parameters ({stored}) have become ({wanted}): {why}");
    if is_ambiguous {
        return Err(failed(ArgumentMatch::AMBIGUOUS));
    }
    rearranged(targets).map_err(|why| failed(&why))
}

struct Rearranged<A> {
    targets: Vec<Option<usize>>,
    args: PhantomData<A>,
}

impl<'de, A: JobArgs> DeserializeSeed<'de> for &Rearranged<A> {
    type Value = A::Stored;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<A::Stored, D::Error> {
        from.deserialize_tuple(self.targets.len(), self)
    }
}

impl<'de, A: JobArgs> de::Visitor<'de> for &Rearranged<A> {
    type Value = A::Stored;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} arguments", self.targets.len())
    }

    fn visit_seq<S: SeqAccess<'de>>(self, stored: S) -> Result<A::Stored, S::Error> {
        A::rearrange(stored, &self.targets)
    }
}

/// How to show the arguments of each function that a worker of this node has. Positional values cannot be read without their types.
#[derive(Default)]
struct Describers(RwLock<OrdMap<&'static str, Describer>>);

type Describer = fn(&Node, &StoredJob) -> Option<String>;

/// Lets the node describe the jobs of a function, and checks that it provides the function's `#[local]` parameters.
pub(crate) fn prepare<F: RemoteFunction<Args: JobArgs>>(node: &Node) -> Result<(), ExitReason> {
    node.extension(Describers::default).0.write().insert(F::NAME, |node, job| {
        let args = read::<F>(node, &job.args, trace::split(&job.parameters).0).ok()?;
        Some(with_names(serde_json::to_value(args).ok()?, parameters_of::<F>()))
    });
    Ok(F::check_provided(node)?)
}

/// Shows the arguments of a job as JSON, or else as escaped bytes.
pub(crate) fn describe(node: &Node, job: &StoredJob) -> String {
    let Payload { bytes, form } = &job.args;
    let describer =
        node.extension(Describers::default).0.read().get(&*job.status.function).copied();
    let (names, _) = trace::split(&job.parameters);
    let text = decode_kept(bytes, *form).ok().map(|args| with_names(args, names));
    truncated(
        &text.or_else(|| describer?(node, job)).unwrap_or_else(|| bytes.escape_ascii().to_string()),
    )
}

fn with_names(args: Value, parameters: &str) -> String {
    let names = names(parameters);
    match (names.len(), args) {
        (0, Value::Null) => String::new(),
        (2.., Value::Array(args)) => Value::from_iter(names.into_iter().zip(args)).to_string(),
        (1, only) => Value::from_iter(names.into_iter().zip([only])).to_string(),
        (_, unnamed) => unnamed.to_string(),
    }
}
