//! The entries of methods, spawns and functions, and the verdicts on their changes.
//!
//! Two builds exchange a message if they agree on its key, its check and the keys of the evolved arguments that both
//! have. So these decide whether a change breaks the upgrade, and the described types say where the change is.

use starlings_runtime::service::{Check, Operation, OperationKind, Positional, Shape};

use super::difference::{Difference, Extent, differences};
use super::part::{Part, escaped, from_hex, hex};
use super::samples::Sample;
use super::{SchemaChange, SchemaError, Verdict, outline};

const KEY: &str = "key";
const CHECK: &str = "check";
const EVOLVED_KEYS: &str = "evolved keys";
const ARGUMENTS: &str = "arguments";
const REPLY: &str = "reply";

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
    entry.parts.push(Part::line(KEY, hex(&operation.key.0)));
    if !operation.check.0.is_empty() {
        entry.parts.push(Part::line(CHECK, hex(operation.check.0)));
    }
    let Some(signature) = operation.signature else { return Ok(entry) };
    if !signature.tails.is_empty() {
        let keys = signature.tails.iter().map(|tail| hex(&tail.tail_key().to_le_bytes()));
        entry.parts.push(Part::line(EVOLVED_KEYS, keys.collect::<Vec<_>>().join(" ")));
    }
    let shapes = signature.args.iter().chain(&signature.tails).zip(signature.names);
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

/// `positional` is set if the new entry is a method of an actor with `evolve`.
pub(super) fn compare(
    old: Option<&Part>,
    new: &Part,
    positional: Option<&Positional>,
) -> Vec<SchemaChange> {
    let change =
        |verdict, path: &str, text: &str| SchemaChange::new(verdict, &new.label, path, text);
    let Some(old) = old else {
        return vec![change(Verdict::Compatible, "", "was added; use it once all nodes have it")];
    };
    if old == new {
        return Vec::new();
    }
    if old.kind == new.kind && new.kind.ends_with(" by name") {
        return evolving_changes(old, new);
    }
    if let Some(positional) = positional.filter(|_| !old.kind.ends_with(" by name")) {
        let mut changes = compare(Some(old), &without_evolve(new, positional), None);
        let text = "has gained `evolve = true`; change its types in a later release";
        changes.push(change(Verdict::Compatible, "", text));
        return changes;
    }

    let found = type_differences(old, new);
    if !do_nodes_agree(old, new) {
        let error = if new.label.starts_with("method ") { "BadMessage" } else { "BadArguments" };
        let breaks = |path: &str, text: &str| {
            change(Verdict::Breaks, path, &format!("{text}; old nodes answer {error}"))
        };
        if found.is_empty() {
            return vec![breaks("", "its signature changed")];
        }
        return found.iter().map(|it| breaks(&it.path, &it.text)).collect();
    }
    let unnoticed = found.iter().map(|Difference { path, text, extent }| match extent {
        Extent::ContentShown => change(Verdict::Compatible, path, text),
        Extent::VariantAdded => change(Verdict::OldBuildsCannotRead, path, text),
        Extent::Changed | Extent::Positional => {
            change(Verdict::Misread, path, &format!("{text}; nodes do not compare this part"))
        }
    });
    let mut changes: Vec<_> = unnoticed.chain(argument_changes(old, new)).collect();
    if changes.is_empty() {
        changes.push(change(Verdict::Compatible, "", "its description changed"));
    }
    changes
}

/// Reports a method that has gained `evolve` although the old build cannot read its messages then.
pub(super) fn refuse_new_evolve(old: Option<&Part>, new: &Part) -> Option<SchemaChange> {
    if old?.kind.ends_with(" by name") || !new.kind.ends_with(" by name") {
        return None;
    }

    let text = "has gained `evolve = true`, but nodes of Starlings 0.1.4 answer BadMessage to that; first deploy this release of Starlings without the option, and accept the lock file with it";
    Some(SchemaChange::new(Verdict::Breaks, &new.label, "", text))
}

/// The entry of a method as a build without `evolve` sees it.
fn without_evolve(named: &Part, positional: &Positional) -> Part {
    let mut entry = Part::line(&named.label, positional.kind);
    entry.parts.push(Part::line(KEY, hex(&positional.key.0)));
    if !positional.check().0.is_empty() {
        entry.parts.push(Part::line(CHECK, hex(positional.check().0)));
    }
    entry.parts.extend(named.parts.iter().filter(|part| part.label != KEY).cloned());
    entry
}

/// The changes to a method of an actor with `evolve`, whose arguments are found by name, like the fields of a struct.
fn evolving_changes(old: &Part, new: &Part) -> Vec<SchemaChange> {
    let [before, after] = [old, new].map(|entry| {
        Part::new("struct", arguments(entry).iter().chain(entry.part(REPLY)).cloned().collect())
    });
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

fn do_nodes_agree(old: &Part, new: &Part) -> bool {
    let check = |entry: &Part| from_hex(entry.text_of(CHECK)).unwrap_or_default();
    old.text_of(KEY) == new.text_of(KEY)
        && Check(&check(old)).agrees_with(Check(&check(new)))
        && evolved_keys(old).zip(evolved_keys(new)).all(|(old, new)| old == new)
}

fn evolved_keys(entry: &Part) -> impl Iterator<Item = &str> {
    entry.text_of(EVOLVED_KEYS).split_whitespace()
}

pub(super) fn arguments(entry: &Part) -> &[Part] {
    entry.part(ARGUMENTS).map_or(&[], |arguments| &arguments.parts)
}

/// The differences in the kind, the arguments and the reply. Evolved arguments that only one side has do not count.
fn type_differences(old: &Part, new: &Part) -> Vec<Difference> {
    let (Some(old_reply), Some(new_reply)) = (old.part(REPLY), new.part(REPLY)) else {
        return Vec::new();
    };
    let whole = |text| Difference { path: String::new(), text, extent: Extent::Changed };
    let mut found = differences(old_reply, new_reply, REPLY);
    if old.kind != new.kind {
        found.push(whole(format!("{} became {}", old.kind, new.kind)));
    }
    let fixed = |entry| {
        let len = arguments(entry).len().saturating_sub(evolved_keys(entry).count());
        arguments(entry).iter().take(len).map(|it| it.label.as_str()).collect::<Vec<_>>()
    };
    let before = fixed(old);
    let after = fixed(new);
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

/// The changes to the list of arguments that nodes accept: they compare neither names, nor the number of evolved ones.
fn argument_changes(old: &Part, new: &Part) -> Vec<SchemaChange> {
    let before = arguments(old);
    let after = arguments(new);
    let position = |all: &[Part], label: &str| all.iter().position(|it| it.label == label);
    let mut changes = Vec::new();
    let mut note = |verdict, argument: &Part, text: &str| {
        changes.push(SchemaChange::new(verdict, &new.label, &argument.label, text));
    };
    for (index, argument) in after.iter().enumerate() {
        match (position(before, &argument.label), before.get(index)) {
            (Some(was), _) if was == index => {}
            (Some(_), _) => note(
                Verdict::Misread,
                argument,
                "has moved; arguments are matched by position, so the other build reads it as another one",
            ),
            (None, Some(other)) if position(after, &other.label).is_some() => {}
            (None, Some(other)) => {
                note(Verdict::Compatible, argument, &format!("was renamed from `{}`", other.label));
            }
            (None, None) => {
                note(Verdict::Compatible, argument, "was appended; old nodes ignore it");
            }
        }
    }
    for argument in before.iter().skip(after.len()) {
        if position(after, &argument.label).is_none() {
            note(Verdict::Compatible, argument, "was removed; old nodes use its default");
        }
    }
    changes
}
