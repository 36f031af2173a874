//! The entries of methods, spawns and functions, and the verdicts on their changes.
//!
//! An entry records the method's definition, and the runtime's comparison of two definitions decides whether a change breaks
//! the upgrade. The described types are for readers of the file, and for the parts that nodes do not compare.

use starlings_runtime::internal::names::Check;
use starlings_runtime::internal::simulator::{
    Comparison, Definition, Obstacle, Operation, OperationKind, Shape,
};

use super::difference::{Difference, Extent, differences};
use super::part::{Part, escaped, from_hex, hex};
use super::samples::Sample;
use super::{SchemaChange, SchemaError, Verdict, outline};

const KEY: &str = "key";
const CHECK: &str = "check";
const DEFINITION: &str = "definition";
const ARGUMENTS: &str = "arguments";
const REPLY: &str = "reply";

/// Ends the kind of an entry whose actor has `evolve = true`.
const LENIENT: &str = " by name";

/// Describes one operation of the actor type or function `name`.
pub(super) fn entry(
    name: &str,
    operation: &Operation,
    samples: &[Sample],
) -> Result<Part, SchemaError> {
    let name = escaped(name);
    let mut entry = match operation.kind {
        OperationKind::Spawn => Part::line(&format!("spawn {name}"), "init"),
        OperationKind::Run => Part::line(&format!("function {name}"), "run"),
        OperationKind::Method(method) => Part::line(
            &format!("method {name} {}", escaped(method)),
            operation.signature.map_or("written by hand", |signature| signature.kind),
        ),
    };
    if operation.is_lenient() {
        entry.kind.push_str(LENIENT);
    }
    entry.parts.push(Part::line(KEY, hex(&operation.key.0)));
    if !operation.check.0.is_empty() {
        entry.parts.push(Part::line(CHECK, hex(operation.check.0)));
    }
    entry.parts.extend(operation.definition().map(|bytes| Part::line(DEFINITION, hex(bytes))));
    let Some(signature) = operation.signature else { return Ok(entry) };
    let shapes = signature.args.iter().zip(signature.names);
    let arguments = shapes.map(|(shape, name)| describe(&entry, shape, name, samples));
    let arguments = arguments.collect::<Result<Vec<_>, _>>()?;
    let reply = describe(&entry, &signature.reply, REPLY, samples)?;
    entry.parts.push(Part::new(arguments.len().to_string(), arguments).labelled(ARGUMENTS));
    entry.parts.push(reply);
    Ok(entry)
}

/// Records that an actor type implements an interface, whose methods have their own entries.
pub(super) fn implementation(actor: &str, interface: &str) -> Part {
    Part::line(&format!("interface {} of {}", escaped(interface), escaped(actor)), "implemented")
}

pub(super) fn describe(
    entry: &Part,
    shape: &Shape,
    label: &str,
    samples: &[Sample],
) -> Result<Part, SchemaError> {
    let type_name = shape.type_name();
    let samples = samples.iter().filter(|sample| sample.type_name == type_name);
    let samples = samples.map(Sample::described).collect::<Result<Vec<_>, _>>()?;
    let mut part = outline::describe(&shape.outline()).labelled(label);
    outline::complete(&mut part, &samples, label).map_err(|path| SchemaError::NeedsSample {
        entry: entry.label.clone(),
        type_name,
        unseen: format!("`{path}`"),
    })?;
    Ok(part)
}

/// What is wrong with an entry that was read from the file.
pub(super) fn problem(entry: &Part) -> Option<&'static str> {
    if from_hex(entry.text_of(KEY)).is_none_or(|key| key.len() != 8) {
        return Some("must have a key of 16 hexadecimal digits");
    }
    if entry.part(CHECK).is_some_and(|check| from_hex(&check.kind).is_none()) {
        return Some("has a check that is not hexadecimal");
    }
    if entry.part(DEFINITION).is_some() && definition(entry).is_none() {
        return Some("has a definition that cannot be decoded");
    }
    let is_miscounted = |it: &Part| it.kind != it.parts.len().to_string();
    entry.part(ARGUMENTS).is_some_and(is_miscounted).then_some("has a wrong number of arguments")
}

pub(super) fn removed(entry: &Part) -> SchemaChange {
    let error = match entry.label.split(' ').next() {
        Some("spawn") => "NotSpawnable",
        Some("function") => "NotRunnable",
        Some(_) | None => "BadMessage",
    };
    let text = format!("was removed or renamed; new nodes answer {error}");
    SchemaChange::new(Verdict::Breaks, &entry.label, "", &text)
}

pub(super) fn compare(old: Option<&Part>, new: &Part) -> Vec<SchemaChange> {
    let change =
        |verdict, path: &str, text: &str| SchemaChange::new(verdict, &new.label, path, text);
    let Some(old) = old else {
        return vec![change(Verdict::Compatible, "", "was added; use it once all nodes have it")];
    };
    if old == new {
        return Vec::new();
    }

    let [old_kind, new_kind] = [old, new].map(|entry| entry.kind.trim_end_matches(LENIENT));
    let mut changes = if old.kind == new.kind && new.kind.ends_with(LENIENT) {
        evolving_changes(old, new)
    } else if let (Some(before), Some(after)) = (definition(old), definition(new)) {
        if old_kind == new_kind {
            changes_by_name((old, &before), (new, &after))
        } else {
            vec![refused(new, "", &format!("{old_kind} became {new_kind}"))]
        }
    } else if old.kind.strip_suffix(LENIENT) == Some(new_kind) {
        // The old build sends no definition, so nothing is compared.
        evolving_changes(old, new)
    } else {
        changes_by_position(old, new)
    };
    if changes.is_empty() {
        changes.push(change(Verdict::Compatible, "", "its description changed"));
    }
    changes
}

fn definition(entry: &Part) -> Option<Definition> {
    Definition::decode(&from_hex(entry.text_of(DEFINITION))?)
}

fn refused(entry: &Part, path: &str, text: &str) -> SchemaChange {
    let error = if entry.label.starts_with("method ") { "BadMessage" } else { "BadArguments" };
    SchemaChange::new(Verdict::Breaks, &entry.label, path, &format!("{text}; nodes answer {error}"))
}

/// Judges a method as two nodes do that exchange it by name, in both directions.
fn changes_by_name(
    (old, before): (&Part, &Definition),
    (new, after): (&Part, &Definition),
) -> Vec<SchemaChange> {
    let obstacles = |writer, reader| {
        let of_arguments = Comparison::of_arguments(writer, reader).obstacles;
        of_arguments.into_iter().chain(Comparison::of_reply(writer, reader).obstacles)
    };
    let mut changes = Vec::new();
    for Obstacle { path, text, .. } in obstacles(before, after) {
        changes.push(refused(new, &path, &format!("from an old build, it {text}")));
    }
    for Obstacle { path, text, is_total } in obstacles(after, before) {
        let text = format!("from this build, it {text}");
        changes.push(if is_total {
            refused(new, &path, &text)
        } else {
            SchemaChange::new(Verdict::OldBuildsCannotRead, &new.label, &path, &text)
        });
    }
    if !changes.is_empty() {
        return changes;
    }

    let labels = |entry| arguments(entry).iter().map(|argument| &argument.label);
    if have_same_fingerprints(old, new) && labels(old).eq(labels(new)) {
        // Only the samples can show a difference, in a part that nodes cannot trace.
        return evolving_changes(old, new);
    }
    let (before, after) = (as_struct(old), as_struct(new));
    let compatible = |Difference { path, text, .. }| {
        SchemaChange::new(Verdict::Compatible, &new.label, &path, &text)
    };
    differences(&before, &after, "").into_iter().map(compatible).collect()
}

/// Judges a method that one of the builds reads only by position, because it is written by hand or runs an earlier release.
fn changes_by_position(old: &Part, new: &Part) -> Vec<SchemaChange> {
    let found = type_differences(old, new);
    if !have_same_fingerprints(old, new) {
        if found.is_empty() {
            return vec![refused(new, "", "its signature changed")];
        }
        return found.iter().map(|found| refused(new, &found.path, &found.text)).collect();
    }

    let change =
        |verdict, path: &str, text: &str| SchemaChange::new(verdict, &new.label, path, text);
    let unnoticed = found.iter().map(|Difference { path, text, extent }| match extent {
        Extent::ContentShown => change(Verdict::Compatible, path, text),
        Extent::VariantAdded => change(Verdict::OldBuildsCannotRead, path, text),
        Extent::Changed | Extent::Positional => {
            change(Verdict::Misread, path, &format!("{text}; nodes do not compare this part"))
        }
    });
    let moved = arguments(new).iter().enumerate().filter(|(index, argument)| {
        let before = arguments(old).iter().position(|before| before.label == argument.label);
        before.is_some_and(|before| before != *index)
    });
    let text =
        "has moved; the old build matches arguments by position, and reads it as another one";
    let moved = moved.map(|(_, argument)| change(Verdict::Misread, &argument.label, text));
    unnoticed.chain(moved).collect()
}

/// The arguments and the reply of an entry, as the fields of a struct.
fn as_struct(entry: &Part) -> Part {
    Part::new("struct", arguments(entry).iter().chain(entry.part(REPLY)).cloned().collect())
}

/// The changes to a method that nodes read by name without comparing its types, as with `evolve = true`.
fn evolving_changes(old: &Part, new: &Part) -> Vec<SchemaChange> {
    let [before, after] = [old, new].map(as_struct);
    let change = |Difference { path, text, extent }| {
        let (verdict, text) = match extent {
            Extent::ContentShown | Extent::Positional => (Verdict::Compatible, text),
            Extent::VariantAdded => (Verdict::OldBuildsCannotRead, text),
            Extent::Changed => (
                Verdict::Breaks,
                format!("{text}; unless serde converts or fills it in, nodes answer BadMessage"),
            ),
        };
        SchemaChange::new(verdict, &new.label, &path, &text)
    };
    differences(&before, &after, "").into_iter().map(change).collect()
}

fn have_same_fingerprints(old: &Part, new: &Part) -> bool {
    let check = |entry: &Part| from_hex(entry.text_of(CHECK)).unwrap_or_default();
    old.text_of(KEY) == new.text_of(KEY) && Check(&check(old)).agrees_with(Check(&check(new)))
}

pub(super) fn arguments(entry: &Part) -> &[Part] {
    entry.part(ARGUMENTS).map_or(&[], |arguments| &arguments.parts)
}

/// The differences in the kind, and in the arguments and the reply by position.
fn type_differences(old: &Part, new: &Part) -> Vec<Difference> {
    let (Some(old_reply), Some(new_reply)) = (old.part(REPLY), new.part(REPLY)) else {
        return Vec::new();
    };
    let whole = |text| Difference { path: String::new(), text, extent: Extent::Changed };
    let mut found = differences(old_reply, new_reply, REPLY);
    if old.kind != new.kind.trim_end_matches(LENIENT) {
        found.push(whole(format!("{} became {}", old.kind, new.kind)));
    }
    let [before, after] = [old, new].map(|entry| {
        arguments(entry).iter().map(|argument| argument.label.as_str()).collect::<Vec<_>>()
    });
    if before.len() == after.len() {
        let pairs = arguments(old).iter().zip(arguments(new));
        found.extend(pairs.flat_map(|(old, new)| differences(old, new, &new.label)));
    } else {
        let before = before.join(", ");
        let after = after.join(", ");
        found.push(whole(format!("the arguments ({before}) became ({after})")));
    }
    found
}
