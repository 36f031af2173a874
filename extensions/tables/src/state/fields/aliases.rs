//! Repairs a state that has a field under two names, which serde refuses.
//!
//! Such a state comes from a build that knows only the alias: it keeps the renamed field, and writes its own beside it. It writes a default
//! before the kept field, and an update after it, so the later entry wins. A kept `None` never does.

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::Bytes;

use super::container::{Container, Entry, joined};

/// Most bytes that the probes of one state decode, so that a state that cannot be repaired occupies its thread for about a second.
const PROBED_BYTES_MAX: usize = 256 << 20;

/// Decodes a state, and returns the error.
type ErrorOf<'a> = &'a dyn Fn(&[u8]) -> Option<String>;

/// Returns the state with each field under one name, or else the error that remains. `error` is that of `stored`.
pub(super) fn resolve(
    stored: &[u8],
    mut error: String,
    error_of: ErrorOf<'_>,
) -> Result<Vec<u8>, String> {
    let state = Bytes::copy_from_slice(stored);
    let mut search = Search { state, error_of, bytes_left: Cell::new(PROBED_BYTES_MAX) };
    loop {
        let repaired = match duplicate_in(&error) {
            Some(name) => search.merge_alias(name, Vec::new(), search.state.clone()),
            None if error.contains("untagged enum") => search.drop_either(),
            None => None,
        };
        search.state = repaired.ok_or(error)?;

        match error_of(&search.state) {
            Some(next) => error = next,
            None => return Ok(search.state.into()),
        }
    }
}

/// Returns the name of the field that serde has met twice, if that is the error.
pub(super) fn duplicate_in(error: &str) -> Option<&str> {
    error.split_once("duplicate field `")?.1.split('`').next()
}

struct Search<'a> {
    state: Bytes,
    error_of: ErrorOf<'a>,
    bytes_left: Cell<usize>,
}

/// A map within the state.
struct Place {
    path: Vec<String>,
    map: Container,
}

impl Search<'_> {
    /// Returns the state without one alias of `name`, which is within the value at `path`.
    fn merge_alias(&self, name: &str, path: Vec<String>, value: Bytes) -> Option<Bytes> {
        // A field that was renamed twice can be stored under two aliases, of which the last wins.
        let mut places = places(path, value);
        places.sort_by_key(|place| place.map.find(name).is_none());

        for place in &places {
            for alias in place.map.entries.iter().rev().filter(|entry| entry.name != name) {
                let value = place.map.find(name).unwrap_or(alias).value.clone();
                let field = Entry { name: name.to_owned(), value };
                if !self.are_one_field(place, &field, alias)? {
                    continue;
                }

                // Two fields that each contain the duplicate also look like one.
                for Entry { name: outer, value } in [alias].into_iter().chain(place.map.find(name))
                {
                    if let Some(state) =
                        self.merge_alias(name, joined(&place.path, outer), value.clone())
                    {
                        return Some(state);
                    }
                }

                let map = merged(&place.map, name, alias);
                // Only a search that has not met the limit is conclusive.
                return self
                    .probe(place, &map)
                    .and_then(|_| map.put_into(&self.state, &place.path));
            }
        }
        None
    }

    /// Of two names for one field, serde reads the value of the first, and refuses the second before it reads that value.
    fn are_one_field(&self, place: &Place, field: &Entry, alias: &Entry) -> Option<bool> {
        let is_duplicate = |first: &Entry, second: &Entry| {
            let outcome = self.probe(place, &place.map.beginning_with(first, second))?;
            Some(outcome.is_err_and(|error| duplicate_in(&error) == Some(&field.name)))
        };
        Some(
            is_duplicate(field, &alias.unreadable())?
                && is_duplicate(alias, &field.unreadable())?
                && !is_duplicate(&alias.unreadable(), field)?,
        )
    }

    /// An untagged enum hides the error, so this looks for two entries without either of which the state opens.
    fn drop_either(&self) -> Option<Bytes> {
        for place in places(Vec::new(), self.state.clone()) {
            let mut rivals = Vec::new();
            for entry in &place.map.entries {
                if self.probe(&place, &place.map.without(&entry.name))?.is_ok() {
                    rivals.push(entry);
                }
            }
            if let [earlier, later] = *rivals {
                let loser = if later.is_nil() { later } else { earlier };
                return place.map.without(&loser.name).put_into(&self.state, &place.path);
            }
        }
        None
    }

    /// Decodes the state with `map` at this place. Returns `None` at the limit.
    fn probe(&self, place: &Place, map: &Container) -> Option<Result<(), String>> {
        self.bytes_left.set(self.bytes_left.get().checked_sub(self.state.len())?);
        let error = (self.error_of)(&map.put_into(&self.state, &place.path)?);
        Some(error.map_or(Ok(()), Err))
    }
}

/// Returns the map with the winner under `name`. It keeps its position, since there may be a further alias.
fn merged(map: &Container, name: &str, alias: &Entry) -> Container {
    let mut later = map.entries.iter().skip_while(|entry| entry.name != alias.name);
    if later.any(|entry| entry.name == name && !entry.is_nil()) {
        return map.without(&alias.name);
    }

    let mut map = map.without(name);
    if let Some(entry) = map.entries.iter_mut().find(|entry| entry.name == alias.name) {
        name.clone_into(&mut entry.name);
    }
    map
}

/// Lists the maps within a value. Collections look like structs, so the maps that are, or lie in, large containers come last.
fn places(path: Vec<String>, value: Bytes) -> Vec<Place> {
    let mut found = Vec::new();
    let mut waiting = VecDeque::from([(0, path, value)]);
    while let Some((entries_around, path, value)) = waiting.pop_front() {
        let Some(map) = Container::parse(&value) else { continue };
        let rank = entries_around + map.entries.len();
        for Entry { name, value } in &map.entries {
            waiting.push_back((rank, joined(&path, name), value.clone()));
        }
        if !map.is_array {
            found.push((rank, Place { path, map }));
        }
    }

    found.sort_by_key(|(rank, _)| *rank);
    found.into_iter().map(|(_, place)| place).collect()
}
