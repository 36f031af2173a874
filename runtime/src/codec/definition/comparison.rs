//! Decides whether one build can read what another writes by name, and with the same meaning. Senders, receivers and the
//! schema lock all judge by this comparison.
//!
//! It is stricter than serde, which would ignore a required field that it does not know, and read any newtype as any other.

use super::{Argument, Definition, Member, Members, Type, TypeGraph, TypeIndex};
use crate::codec::parameters::ArgumentMatch;
use crate::ordered::OrdMap;

/// How many pairs of types are compared for one method. It bounds the work that a peer's definition can cause.
const PAIRS_MAX: usize = 1 << 14;

/// How deeply nested types are followed, which bounds the stack.
const DEPTH_MAX: usize = 128;

const UNTRACEABLE: &str = "differs, and has a part that cannot be compared, such as a tagged enum, a `serde_json::Value` or what follows a validated element of a tuple";
const NEEDS_POSITIONS: &str =
    "differs, and a `Some(None)` or `Some(())` in it cannot be sent by name";

/// The index of a [`Rule`] in its [`Comparison`].
pub(super) type RuleIndex = usize;

/// A reason why the reader cannot take what the writer sends.
#[derive(Debug)]
pub struct Obstacle {
    /// The part of the message, such as `order.cents`. It is empty for the list of arguments.
    pub path: String,
    /// What is wrong with that part.
    pub text: String,
    /// Whether every message is refused, and not only those with certain values.
    pub is_total: bool,
}

/// The outcome of comparing a writer's definition with a reader's.
#[derive(Debug, Default)]
pub struct Comparison {
    /// What the reader cannot take.
    pub obstacles: Vec<Obstacle>,
    pub(super) rules: Vec<Rule>,
    /// The rules for those of the writer's arguments whose types differ.
    pub(super) arguments: Vec<ArgumentRule>,
}

#[derive(Debug)]
#[cfg_attr(not(feature = "named-values"), expect(dead_code, reason = "no values have names"))]
pub(super) struct ArgumentRule {
    pub(super) name: String,
    pub(super) rule: RuleIndex,
}

/// Which values of a writer's type the reader takes. An `obstacle` is an index into [`Comparison::obstacles`].
#[derive(Debug)]
#[cfg_attr(not(feature = "named-values"), expect(dead_code, reason = "no values have names"))]
pub(super) enum Rule {
    Any,
    Never {
        obstacle: usize,
    },
    Range {
        min: i128,
        max: i128,
        obstacle: usize,
    },
    Option {
        none: RuleIndex,
        some: RuleIndex,
    },
    /// The rules apply in turn to the elements of a list or a tuple, or to the keys and values of a map.
    Elements(Vec<RuleIndex>),
    /// The rules for some fields or variants, by name.
    Members(OrdMap<String, RuleIndex>),
}

impl Comparison {
    /// Compares what a caller sends with what the callee reads, and the callee's reply with what the caller reads.
    pub(crate) fn of_call(caller: &Definition, callee: &Definition) -> Self {
        let mut comparison = Self::of_arguments(caller, callee);
        // A reply has no value yet, so only a total obstacle can refuse the call.
        let of_reply = Self::of_reply(callee, caller).obstacles;
        comparison.obstacles.extend(of_reply.into_iter().filter(|obstacle| obstacle.is_total));
        comparison
    }

    /// Compares the arguments.
    #[must_use]
    pub fn of_arguments(writer: &Definition, reader: &Definition) -> Self {
        let mut comparison = Self::default();
        if writer.is_lenient && reader.is_lenient {
            return comparison;
        }

        let [written, read] = [writer, reader].map(|definition| {
            definition.arguments.iter().map(|argument| &*argument.name).collect::<Vec<_>>()
        });
        let ArgumentMatch { targets, is_ambiguous } = ArgumentMatch::new(&written, &read);
        if is_ambiguous {
            let (written, read) = (written.join(", "), read.join(", "));
            let text =
                format!("({written}) would be read as ({read}): {}", ArgumentMatch::AMBIGUOUS);
            comparison.refuse_all("", text);
            return comparison;
        }

        for (argument, target) in writer.arguments.iter().zip(&targets) {
            let parameter = target.and_then(|index| reader.arguments.get(index));
            comparison.add_argument(argument, parameter, reader.is_lenient);
        }
        for (index, Argument { name, types }) in reader.arguments.iter().enumerate() {
            if !targets.contains(&Some(index)) && !is_optional(types, 0) {
                comparison.refuse_all(name, "is required, but the sender lacks it");
            }
        }
        comparison
    }

    /// Compares the reply, or the items of a stream.
    #[must_use]
    pub fn of_reply(writer: &Definition, reader: &Definition) -> Self {
        let mut comparison = Self::default();
        if (writer.is_lenient && reader.is_lenient) || writer.reply == reader.reply {
            return comparison;
        }

        comparison.add_types("reply", &writer.reply, &reader.reply);
        if writer.reply.has_nested_option() {
            comparison.refuse_all("reply", NEEDS_POSITIONS);
        }
        comparison
    }

    /// The outcome for a definition that cannot be decoded.
    pub(crate) fn of_unknown() -> Self {
        let mut comparison = Self::default();
        comparison.refuse_all("", "differ, and the other build's definition cannot be read");
        comparison
    }

    /// Fails if the reader takes no message at all.
    pub(crate) fn check_types(&self) -> Result<(), String> {
        match self.obstacles.iter().find(|obstacle| obstacle.is_total) {
            Some(obstacle) => Err(obstacle.to_string()),
            None => Ok(()),
        }
    }

    /// Whether the values of a message decide if it can be read.
    pub(crate) fn depends_on_values(&self) -> bool {
        !self.obstacles.is_empty()
    }

    /// Fails if the reader cannot take these named arguments.
    pub(crate) fn check_arguments(&self, arguments: &[u8]) -> Result<(), String> {
        self.check_types()?;
        for entry in crate::codec::by_name::entries(arguments) {
            #[cfg_attr(
                not(feature = "named-values"),
                expect(unused_variables, reason = "no value is read")
            )]
            let Some(found) = self.arguments.iter().find(|found| found.name == entry.name) else {
                continue;
            };
            if entry.form != crate::codec::NAMED_FORM {
                return Err(format!("`{}` {NEEDS_POSITIONS}", entry.name));
            }
            #[cfg(feature = "named-values")]
            if self.depends_on_values() {
                self.check_value(found.rule, entry.value, 0).map_err(ToString::to_string)?;
            }
        }
        Ok(())
    }

    fn add_argument(
        &mut self,
        argument: &Argument,
        parameter: Option<&Argument>,
        is_lenient: bool,
    ) {
        let Argument { name, types } = argument;
        let Some(parameter) = parameter else {
            if !is_optional(types, 0) {
                self.refuse_all(name, "is no `Option`, and the receiver lacks it");
            }
            return;
        };

        // A lenient receiver matches arguments only by name.
        if is_lenient && parameter.name != *name {
            self.refuse_all(name, format!("is named `{}` at the receiver", parameter.name));
        }
        if *types != parameter.types {
            let rule = self.add_types(name, types, &parameter.types);
            self.arguments.push(ArgumentRule { name: name.clone(), rule });
            if types.has_nested_option() {
                self.add_obstacle(name, NEEDS_POSITIONS, false);
            }
        }
    }

    fn add_types(&mut self, path: &str, writer: &TypeGraph, reader: &TypeGraph) -> RuleIndex {
        if writer.0.contains(&Type::Opaque) || reader.0.contains(&Type::Opaque) {
            let never = self.refuse_all(path, UNTRACEABLE);
            return self.add_rule(never);
        }
        Walk { writer, reader, outcome: self, seen: OrdMap::new(), depth: 0 }.compare(path, 0, 0)
    }

    fn add_rule(&mut self, rule: Rule) -> RuleIndex {
        self.rules.push(rule);
        self.rules.len() - 1
    }

    fn add_obstacle(&mut self, path: &str, text: impl Into<String>, is_total: bool) -> usize {
        self.obstacles.push(Obstacle { path: path.to_owned(), text: text.into(), is_total });
        self.obstacles.len() - 1
    }

    fn refuse_all(&mut self, path: &str, text: impl Into<String>) -> Rule {
        Rule::Never { obstacle: self.add_obstacle(path, text, true) }
    }

    /// Adds a rule that refuses the messages in which this part occurs.
    fn refuse_part(&mut self, path: &str, text: impl Into<String>) -> RuleIndex {
        let obstacle = self.add_obstacle(path, text, false);
        self.add_rule(Rule::Never { obstacle })
    }
}

impl std::fmt::Display for Obstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &*self.path {
            "" => write!(f, "the arguments {}", self.text),
            path => write!(f, "`{path}` {}", self.text),
        }
    }
}

/// A walk over the two types of one argument or reply.
struct Walk<'a> {
    writer: &'a TypeGraph,
    reader: &'a TypeGraph,
    outcome: &'a mut Comparison,
    seen: OrdMap<(TypeIndex, TypeIndex), RuleIndex>,
    depth: usize,
}

impl Walk<'_> {
    fn compare(&mut self, path: &str, written: TypeIndex, read: TypeIndex) -> RuleIndex {
        if let Some(known) = self.seen.get(&(written, read)) {
            return *known;
        }

        let index = self.outcome.add_rule(Rule::Any);
        // Primitives are shared between fields, and each field needs an obstacle with its own path.
        if matches!(self.writer.at(written), Type::Struct(_) | Type::Enum(_) | Type::Newtype(..)) {
            self.seen.insert((written, read), index);
        }
        self.depth += 1;
        let rule = if self.depth > DEPTH_MAX || index > PAIRS_MAX {
            self.outcome.refuse_all(path, "differs, and is too large to be compared")
        } else {
            self.rule(path, written, read)
        };
        self.depth -= 1;

        if let Some(slot) = self.outcome.rules.get_mut(index) {
            *slot = rule;
        }
        index
    }

    fn rule(&mut self, path: &str, written: TypeIndex, read: TypeIndex) -> Rule {
        const BYTE: Type = Type::Integer { is_signed: false, bits: 8 };
        let (writer, reader) = (self.writer, self.reader);
        match (writer.at(written), reader.at(read)) {
            (Type::Unit, Type::Unit)
            | (Type::Bool, Type::Bool)
            | (Type::Integer { .. } | Type::Float { .. }, Type::Float { .. })
            | (Type::Char, Type::Char)
            | (Type::Char | Type::Text, Type::Text)
            | (Type::Bytes, Type::Bytes) => Rule::Any,
            (Type::Bytes, Type::List(item)) if *reader.at(*item) == BYTE => Rule::Any,
            (Type::List(item), Type::Bytes) if *writer.at(*item) == BYTE => Rule::Any,
            (from @ Type::Integer { .. }, to @ Type::Integer { .. }) => {
                self.integers(path, from, to)
            }
            (Type::Option(from), Type::Option(to)) => {
                Rule::Option { none: self.any(), some: self.compare(path, *from, *to) }
            }
            (Type::Option(from), _) => Rule::Option {
                none: self.outcome.refuse_part(path, "must not be `None` for the receiver"),
                some: self.compare(path, *from, read),
            },
            (_, Type::Option(to)) => self.same_as(path, written, *to),
            (Type::Newtype(name, from), Type::Newtype(other, to)) if name == other => {
                self.same_as(path, *from, *to)
            }
            (Type::List(from), Type::List(to)) => {
                Rule::Elements(vec![self.compare(&format!("{path}.item"), *from, *to)])
            }
            (Type::Map(key, value), Type::Map(other_key, other_value)) => Rule::Elements(vec![
                self.compare(&format!("{path}.(key)"), *key, *other_key),
                self.compare(&format!("{path}.(value)"), *value, *other_value),
            ]),
            (Type::Tuple(from), Type::Tuple(to)) if from.len() == to.len() => {
                self.elements(path, from, &mut to.iter())
            }
            (Type::Tuple(from), Type::List(to)) => {
                self.elements(path, from, &mut std::iter::repeat(to))
            }
            (Type::Struct(from), Type::Struct(to)) => self.fields(path, from, to),
            (Type::Enum(from), Type::Enum(to)) => self.variants(path, from, to),
            (from, to) => self.mismatch(path, from, to),
        }
    }

    fn any(&mut self) -> RuleIndex {
        self.outcome.add_rule(Rule::Any)
    }

    /// The rule for a wrapper that leaves no trace in the bytes.
    fn same_as(&mut self, path: &str, written: TypeIndex, read: TypeIndex) -> Rule {
        let content = self.compare(path, written, read);
        Rule::Option { none: content, some: content }
    }

    fn mismatch(&mut self, path: &str, from: &Type, to: &Type) -> Rule {
        let text = format!("is sent as {}, but read as {}", describe(from), describe(to));
        self.outcome.refuse_all(path, text)
    }

    fn integers(&mut self, path: &str, from: &Type, to: &Type) -> Rule {
        if from == to {
            return Rule::Any;
        }
        // A number of 128 bits is written as bytes, which only the same type reads.
        let Some(written) = range(from) else { return self.mismatch(path, from, to) };
        let (min, max) = match (range(to), to) {
            (Some(read), _) => (*read.start(), *read.end()),
            (None, Type::Integer { is_signed: true, .. }) => return Rule::Any,
            (None, _) if *written.start() == 0 => return Rule::Any,
            // A negative number would be read as a large one.
            (None, _) => return self.mismatch(path, from, to),
        };
        if min <= *written.start() && *written.end() <= max {
            return Rule::Any;
        }

        let text = format!("must fit the receiver's {}", describe(to));
        Rule::Range { min, max, obstacle: self.outcome.add_obstacle(path, text, false) }
    }

    fn elements(
        &mut self,
        path: &str,
        written: &[TypeIndex],
        read: &mut dyn Iterator<Item = &TypeIndex>,
    ) -> Rule {
        let pairs = written.iter().zip(read).enumerate();
        let rules = pairs.map(|(at, (from, to))| self.compare(&format!("{path}.{at}"), *from, *to));
        Rule::Elements(rules.collect())
    }

    fn fields(&mut self, path: &str, written: &Members, read: &Members) -> Rule {
        let mut rules = OrdMap::new();
        for (position, field) in written.known.iter().enumerate() {
            let target = counterpart(field, read);
            for name in &field.names {
                let path = format!("{path}.{name}");
                let rule = match (read.find(name), target) {
                    (Some(target), _) => self.compare(&path, field.content, target.content),
                    (None, Some(_)) => {
                        self.outcome.refuse_part(&path, "needs `#[serde(alias)]` at the receiver")
                    }
                    (None, None) => {
                        let replacement = read.known.get(position);
                        let replacement =
                            replacement.filter(|new| counterpart(new, written).is_none());
                        self.unknown_field(&path, field, replacement, read.is_open)
                    }
                };
                rules.insert(name.clone(), rule);
            }
        }

        for field in &read.known {
            let may_be_missing = field.has_default || is_option(self.reader, field.content);
            if !may_be_missing && counterpart(field, written).is_none() {
                let path = format!("{path}.{}", field.names.join("/"));
                self.outcome.refuse_all(&path, "is required, but the sender lacks it");
            }
        }
        Rule::Members(rules)
    }

    /// `replacement` is a field of the reader that has the same position, and that the writer lacks.
    fn unknown_field(
        &mut self,
        path: &str,
        field: &Member,
        replacement: Option<&Member>,
        is_open: bool,
    ) -> RuleIndex {
        let rule = if !is_optional(self.writer, field.content) {
            self.outcome.refuse_all(path, "is no `Option`, and the receiver lacks it")
        } else if !is_open {
            return self
                .outcome
                .refuse_part(path, "is unknown, and the receiver denies unknown fields");
        } else if let Some(Member { names, .. }) = replacement {
            let new = names.join("/");
            let text =
                format!("is `{new}` at the receiver: a renamed field needs `#[serde(alias)]`");
            Rule::Option { none: self.any(), some: self.outcome.refuse_part(path, text) }
        } else {
            Rule::Any
        };
        self.outcome.add_rule(rule)
    }

    fn variants(&mut self, path: &str, written: &Members, read: &Members) -> Rule {
        let mut rules = OrdMap::new();
        for variant in &written.known {
            for name in &variant.names {
                let path = format!("{path}.{name}");
                let rule = match read.find(name) {
                    Some(target) => self.compare(&path, variant.content, target.content),
                    None if read.is_open && *self.writer.at(variant.content) == Type::Unit => {
                        continue;
                    }
                    None => self.outcome.refuse_part(&path, "is a variant that the receiver lacks"),
                };
                rules.insert(name.clone(), rule);
            }
        }
        Rule::Members(rules)
    }
}

impl Members {
    fn find(&self, name: &str) -> Option<&Member> {
        self.known.iter().find(|member| member.names.iter().any(|known| known == name))
    }
}

/// Finds the field of the other build that shares a name with this one.
fn counterpart<'a>(field: &Member, others: &'a Members) -> Option<&'a Member> {
    field.names.iter().find_map(|name| others.find(name))
}

fn is_option(types: &TypeGraph, index: TypeIndex) -> bool {
    matches!(types.at(index), Type::Option(_))
}

/// Whether a message means the same without this part: it is an `Option`, or holds no data.
fn is_optional(types: &TypeGraph, index: TypeIndex) -> bool {
    if let Type::Newtype(_, content) = types.at(index) {
        return *types.at(*content) == Type::Unit;
    }
    matches!(types.at(index), Type::Option(_) | Type::Unit)
}

/// The values of an integer type of up to 64 bits.
fn range(integer: &Type) -> Option<std::ops::RangeInclusive<i128>> {
    let Type::Integer { is_signed, bits: bits @ 1..=64 } = *integer else { return None };
    let min = if is_signed { -(1 << (bits - 1)) } else { 0 };
    Some(min..=min + (1 << bits) - 1)
}

fn describe(part: &Type) -> String {
    let word = match part {
        Type::Integer { is_signed: true, bits } => return format!("i{bits}"),
        Type::Integer { is_signed: false, bits } => return format!("u{bits}"),
        Type::Float { bits } => return format!("f{bits}"),
        Type::Tuple(elements) => return format!("a tuple of {}", elements.len()),
        Type::Newtype(name, _) => name,
        Type::Opaque => "an unknown type",
        Type::Unit => "()",
        Type::Bool => "bool",
        Type::Char => "char",
        Type::Text => "string",
        Type::Bytes => "bytes",
        Type::Option(_) => "an option",
        Type::List(_) => "a list",
        Type::Map(..) => "a map",
        Type::Struct(_) => "a struct",
        Type::Enum(_) => "an enum",
    };
    word.to_owned()
}
