//! Traces a type as the named encoding reads it: with its aliases, its defaults and its tolerance of unknown names.

use super::Shape;
use super::digest::{Finder, Hidden};
use super::samples::Samples;
use super::tracer::{Attempt, Found, Omission, Step};
use super::word::Word;
use crate::codec::definition::{Member, Members, Type, TypeGraph, TypeIndex};
use crate::ordered::OrdMap;

impl Shape {
    pub(in crate::codec) fn type_graph(&self) -> TypeGraph {
        let mut walk = Walk { finder: Finder::new(self), types: Vec::new(), named: OrdMap::new() };
        walk.add(&mut Samples::default());
        TypeGraph(walk.types)
    }
}

struct Walk<'a> {
    finder: Finder<'a>,
    types: Vec<Type>,
    /// The named types seen so far, by visitor and word.
    named: OrdMap<(&'static str, String), TypeIndex>,
}

impl Walk<'_> {
    /// Adds the type at the end of the path.
    fn add(&mut self, samples: &mut Samples) -> TypeIndex {
        let found = self.attempt(samples, Omission::None).ok().and_then(|attempt| attempt.found);
        let Some(Found { word, parts, visitor }) = found else { return self.shared(Type::Opaque) };
        if let (Word::Plain(word), 0) = (word, parts) {
            return self.shared(primitive(word));
        }

        let index = self.types.len();
        if let Some(visitor) = visitor {
            let known = *self.named.entry((visitor, word.to_string())).or_insert(index);
            if known != index {
                return known;
            }
        }
        // The place is reserved first, because the parts may refer to it.
        self.types.push(Type::Tuple(Vec::new()));
        let whole = self.compound(word, parts, &mut samples.clone());
        if let Some(slot) = self.types.get_mut(index) {
            *slot = whole;
        }
        index
    }

    fn compound(&mut self, word: Word, parts: usize, samples: &mut Samples) -> Type {
        match word {
            Word::Plain("option") => Type::Option(self.part(0, samples)),
            Word::Plain("seq") => Type::List(self.part(0, samples)),
            Word::Plain(_) => Type::Map(self.part(0, samples), self.part(1, samples)),
            Word::Newtype(name) if parts == 0 => {
                Type::Newtype(name.to_owned(), self.shared(Type::Unit))
            }
            Word::Newtype(name) => Type::Newtype(name.to_owned(), self.part(0, samples)),
            Word::Tuple { name, len } => {
                let mut elements: Vec<_> =
                    (0..parts).map(|part| self.part(part, samples)).collect();
                // Only the first elements of a long array are traced.
                elements.resize(len, elements.last().copied().unwrap_or_default());
                if name == "tuple" {
                    return Type::Tuple(elements);
                }
                self.types.push(Type::Tuple(elements));
                Type::Newtype(name.to_owned(), self.types.len() - 1)
            }
            Word::Struct { fields, .. } => Type::Struct(self.fields(fields, samples)),
            Word::Enum { variants, .. } => {
                let member = |(part, name): (usize, &&str)| Member {
                    names: vec![(*name).to_owned()],
                    content: self.part(part, samples),
                    has_default: false,
                };
                let known = variants.iter().enumerate().map(member).collect();
                Type::Enum(Members { known, is_open: self.accepts_unknown(parts, samples) })
            }
        }
    }

    fn fields(&mut self, names: &[&str], samples: &mut Samples) -> Members {
        let mut known: Vec<Member> = Vec::new();
        let mut last_key = None;
        for (part, name) in names.iter().enumerate() {
            let step = Step { part, is_by_name: true };
            let key =
                self.attempt_at(step, samples, Omission::None).ok().and_then(|found| found.key);
            // serde lists the names of one field next to each other.
            match known.last_mut() {
                Some(field) if key.is_some() && key == last_key => {
                    field.names.push((*name).to_owned());
                }
                Some(_) | None => {
                    let content = self.part(part, samples);
                    known.push(Member {
                        names: vec![(*name).to_owned()],
                        content,
                        has_default: false,
                    });
                }
            }
            last_key = key;
        }

        self.find_defaults(&mut known, &mut samples.clone());
        Members { known, is_open: self.accepts_unknown(names.len(), samples) }
    }

    /// Offers the struct only the fields before each one. Where those accept no sample, the later ones count as required.
    fn find_defaults(&mut self, fields: &mut [Member], samples: &mut Samples) {
        for (part, field) in fields.iter_mut().enumerate() {
            let step = Step { part, is_by_name: false };
            let Ok(attempt) = self.attempt_at(step, samples, Omission::Wanted) else { return };
            field.has_default = attempt.omission == Omission::Tolerated;
        }
    }

    /// `len` is the number of names that the struct or enum knows.
    fn accepts_unknown(&mut self, len: usize, samples: &mut Samples) -> bool {
        let step = Step { part: len, is_by_name: true };
        self.attempt_at(step, samples, Omission::None).is_ok_and(|attempt| attempt.found.is_some())
    }

    fn part(&mut self, part: usize, samples: &mut Samples) -> TypeIndex {
        self.finder.path.push(Step { part, is_by_name: true });
        let index = self.add(samples);
        self.finder.path.pop();
        index
    }

    fn attempt_at(
        &mut self,
        step: Step,
        samples: &mut Samples,
        omission: Omission,
    ) -> Result<Attempt, Hidden> {
        self.finder.path.push(step);
        let attempt = self.attempt(samples, omission);
        self.finder.path.pop();
        attempt
    }

    fn attempt(&mut self, samples: &mut Samples, omission: Omission) -> Result<Attempt, Hidden> {
        self.finder.run(samples, &|| Attempt {
            omission,
            names_variants: true,
            ..Attempt::default()
        })
    }

    /// Adds a type without parts, unless the graph has it already.
    fn shared(&mut self, leaf: Type) -> TypeIndex {
        self.types.iter().position(|known| *known == leaf).unwrap_or_else(|| {
            self.types.push(leaf);
            self.types.len() - 1
        })
    }
}

fn primitive(word: &str) -> Type {
    let name = word.trim_start_matches("visit_");
    let number = name.split_at_checked(1).and_then(|(kind, bits)| Some((kind, bits.parse().ok()?)));
    match (name, number) {
        (_, Some(("f", bits))) => Type::Float { bits },
        (_, Some((kind, bits))) => Type::Integer { is_signed: kind == "i", bits },
        ("unit", None) => Type::Unit,
        ("bool", None) => Type::Bool,
        ("char", None) => Type::Char,
        ("string", None) => Type::Text,
        ("byte_buf", None) => Type::Bytes,
        (_, None) => Type::Opaque,
    }
}
