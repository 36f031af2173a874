//! A sorted map, a sorted set and sorts that are cheap to compile.
//!
//! Starlings has sorted collections of about 200 types, and each type of `BTreeMap` compiles to several times the code of an
//! [`OrdMap`]. The methods behave like std's methods of the same names, and the collections iterate and serialize alike.
//! There are three differences:
//!
//! - A range that ends before it starts is empty, and does not panic.
//! - Collecting inserts the entries one by one, without sorting them first.
//! - Beyond a million entries, changes become slower than std's, because one in about 32 shifts the list of chunks.
//!
//! Use std's trees for a collection that may be larger than that, and in the public API.
//!
//! The functions that do the work are never inlined, which also lets a crate reuse the instances of its dependencies. They
//! avoid closures and iterator adapters, because each of those is compiled again for each type of entry.
//!
//! Seeds and stored bytes need a fixed order, which rules out hash tables. The map of the crate `indexset` compiles to as
//! much code as std's.

mod chunks;
mod entry;
mod iter;
mod map;
mod serialization;
mod set;
mod small;
mod sorting;

pub use chunks::OrdMap;
pub use entry::{Entry, OccupiedEntry, VacantEntry};
pub use iter::{IntoIter, IntoKeys, IntoValues, Iter, IterMut, KeyRange, Keys, Range, Values};
pub use set::OrdSet;
pub(crate) use small::SmallMap;
pub use sorting::{sort, sort_by, sort_by_key};

#[cfg(test)]
mod tests;
