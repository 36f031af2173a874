//! Finds the fields of a stored state that this build does not know, and adds them to the states that it writes.
//!
//! An unknown field belongs to its struct. Once a state lacks that struct, or has another variant in its place, the field is gone.
//!
//! It may be the new name of a known field. So the fields that this build has changed are stored after the unknown ones, and
//! [the later of two names wins](super::aliases).

use bytes::Bytes;
use starlings_runtime::internal::ordered::OrdSet;

use super::aliases::duplicate_in;
use super::container::{Container, Entry, joined};
use super::outline::{Kind, Outline};

/// Decodes a state as this build's type.
type Read<'a> = &'a dyn Fn(&[u8]) -> Result<Outline, String>;

/// The unknown fields of one struct, and of the structs within it.
#[derive(Clone, Default)]
pub(crate) struct UnknownFields {
    /// The name under which this build writes the struct.
    name: String,
    /// The struct's [`Outline::identity`], once this build has written the struct.
    identity: Option<Vec<String>>,
    /// While `skip_serializing_if` leaves the struct out, the known fields that are stored with the unknown ones.
    placeholder: Option<Container>,
    fields: Vec<Entry>,
    /// The known fields that are stored after `fields`.
    changed: OrdSet<String>,
    /// The known fields as they were last encoded.
    previous: Option<Container>,
    nested: Vec<Self>,
}

/// A state with its unknown fields.
pub(super) struct Merged {
    pub(super) state: Vec<u8>,
    pub(super) unknown: Option<Box<UnknownFields>>,
}

impl UnknownFields {
    /// `outline` is that of the value that was read from `stored`. Fields whose paths are in `removed` are left out.
    pub(super) fn find(
        stored: &[u8],
        outline: &Outline,
        removed: &[&str],
        read: Read<'_>,
    ) -> Option<Box<Self>> {
        let search = Search { state: Bytes::copy_from_slice(stored), outline, removed, read };
        search.within(&search.state, outline, &Paths::default()).map(Box::new)
    }

    /// Adds the fields to a state that this build has encoded.
    pub(super) fn merge(&self, own: Vec<u8>, read: Read<'_>) -> Result<Merged, String> {
        let own = Bytes::from(own);
        let outline = read(&own)?;

        // A struct that is newly left out may have been cleared, or may only have its default. In the first case, a struct of
        // nothing but unknown fields is read as another value.
        for placeholder in [Some(&Container::default()), None] {
            let mut unknown = Box::new(self.clone());
            let Some(state) = unknown.add_to(Some(&own), &outline, placeholder) else {
                return Ok(Merged { state: own.into(), unknown: None });
            };
            if read(&state).is_ok_and(|read| read == outline) {
                return Ok(Merged { state: state.into(), unknown: Some(unknown) });
            }
        }
        Err("with them, the state would not be read as it was written".to_owned())
    }

    /// Lists the fields as `removed_fields` names them.
    pub(super) fn paths(&self) -> Vec<String> {
        let mut paths: Vec<_> = self.fields.iter().map(|field| field.name.clone()).collect();
        for inner in &self.nested {
            paths.extend(inner.paths().iter().map(|path| format!("{}.{path}", inner.name)));
        }
        paths
    }

    /// Forgets the fields that have no place in `own`, and returns that value with the others, if there are any.
    fn add_to(
        &mut self,
        own: Option<&Bytes>,
        outline: &Outline,
        placeholder: Option<&Container>,
    ) -> Option<Bytes> {
        let mut container = match outline.kind {
            Kind::Opaque => return None,
            Kind::Skipped => {
                self.placeholder = self.placeholder.take().or_else(|| placeholder.cloned());
                self.placeholder.clone()?
            }
            Kind::Struct | Kind::Complete | Kind::Variant => {
                if *self.identity.get_or_insert_with(|| outline.identity.clone())
                    != outline.identity
                {
                    return None;
                }
                self.placeholder = None;
                Container::parse(own?)?
            }
        };

        self.note_changes(&container);
        self.nested.retain_mut(|inner| {
            let own = container.find(&inner.name).map(|entry| &entry.value);
            let outline = outline.within(&inner.name);
            let Some(value) = outline.and_then(|outline| inner.add_to(own, outline, placeholder))
            else {
                return false;
            };
            container.set(&inner.name, value);
            true
        });
        self.fields.retain(|field| container.find(&field.name).is_none());
        container.entries.extend(self.fields.iter().cloned());
        container.entries.sort_by_key(|entry| self.changed.contains(&entry.name));
        (!self.is_empty()).then(|| container.encode())
    }

    fn note_changes(&mut self, own: &Container) {
        if self.fields.is_empty() {
            return self.changed.clear();
        }

        let Some(previous) = self.previous.replace(own.clone()) else { return };
        for Entry { name, value } in &own.entries {
            if previous.find(name).is_none_or(|entry| entry.value != *value) {
                self.changed.insert(name.clone());
            }
        }
    }

    const fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.nested.is_empty()
    }
}

struct Search<'a> {
    state: Bytes,
    outline: &'a Outline,
    removed: &'a [&'a str],
    read: Read<'a>,
}

/// The paths to one value, which differ if it is stored under an alias.
#[derive(Default)]
struct Paths {
    stored: Vec<String>,
    own: Vec<String>,
}

impl Search<'_> {
    fn within(&self, stored: &Bytes, outline: &Outline, paths: &Paths) -> Option<UnknownFields> {
        let mut found = UnknownFields::default();
        match outline.kind {
            Kind::Opaque => return None,
            Kind::Skipped => found.placeholder = Some(Container::default()),
            Kind::Struct | Kind::Complete | Kind::Variant => {
                found.identity = Some(outline.identity.clone());
            }
        }
        let container = Container::parse(stored)?;
        if container.is_array && outline.kind != Kind::Complete {
            return None;
        }

        for entry in &container.entries {
            let name = if outline.kind == Kind::Variant {
                Some(outline.parts.first()?.name.clone())
            } else if outline.kind == Kind::Complete || outline.part(&entry.name).is_some() {
                Some(entry.name.clone())
            } else {
                self.own_name(&container, entry, &paths.stored)
            };
            let Some(name) = name else {
                if !self.removed.contains(&&*joined(&paths.own, &entry.name).join(".")) {
                    found.fields.push(entry.detached());
                    found.changed.clear();
                }
                continue;
            };

            found.changed.insert(name.clone());
            if let Some(placeholder) = &mut found.placeholder {
                placeholder.set(&name, entry.detached().value);
            }
            let Some(outline) = outline.within(&name) else { continue };
            let paths = Paths {
                stored: joined(&paths.stored, &entry.name),
                own: joined(&paths.own, &name),
            };
            if let Some(inner) = self.within(&entry.value, outline, &paths) {
                found.nested.push(UnknownFields { name, ..inner });
            }
        }
        (!found.is_empty()).then_some(found)
    }

    /// Returns the name under which this build knows a stored field. It ignores the field if an unreadable duplicate changes nothing.
    fn own_name(&self, map: &Container, field: &Entry, path: &[String]) -> Option<String> {
        let probe = map.beginning_with(field, &field.unreadable()).put_into(&self.state, path)?;
        match (self.read)(&probe) {
            Ok(outline) if outline == *self.outline => None,
            Ok(_) => Some(field.name.clone()),
            Err(error) => Some(duplicate_in(&error).unwrap_or(&field.name).to_owned()),
        }
    }
}
