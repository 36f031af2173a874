//! The traits of the optional parts' public types. A private field can remove one unnoticed.

use std::error::Error;

use serde::Serialize;
use serde::de::DeserializeOwned;
use starlings::keyed::{Checkpoint, CheckpointError, KeyedError};
use starlings::tables::TableError;
use starlings_fixtures::assert_bounds;

assert_bounds! {
    [Serialize + DeserializeOwned]: TableError;
    [Error + Send + Sync + 'static]: KeyedError, CheckpointError, TableError;
    [Send + Unpin]: Checkpoint;
}
