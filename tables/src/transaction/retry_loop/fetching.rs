//! Fetches the rows that a transaction's closure has missed on a node without a replica (a *guest*).
//!
//! All fetches of one attempt read the same snapshot. If that snapshot has expired, the retry loop begins a new attempt.

use super::RetryState;
use crate::error::{TableError, counted};
use crate::table::fetch::{Source, Wanted};

/// The maximum number of fetches of one attempt on a guest.
const FETCHES_MAX: usize = 10_000;

/// The result of fetching the rows that the closure has missed.
pub(super) enum FetchOutcome {
    /// The rows that were fetched before, together with the missed ones.
    Extended(Source),
    /// The snapshot from which the excerpt came is unavailable.
    SnapshotExpired,
    /// The excerpt is too large, but includes the reads of earlier attempts. A new attempt without those may fit.
    TooLargeWithEarlierReads,
}

impl RetryState<'_> {
    /// Adds the rows that the closure has missed to `excerpt`, and remembers them so that later attempts fetch them in advance.
    pub(super) async fn fetch(
        &mut self,
        excerpt: Source,
        missed: Wanted,
    ) -> Result<FetchOutcome, TableError> {
        self.fetches += 1;
        if self.fetches >= FETCHES_MAX {
            return Err(TableError::TooLarge {
                what: counted::FETCHES,
                size: FETCHES_MAX + 1,
                size_max: FETCHES_MAX,
            });
        }

        self.rows_to_fetch.extend(missed.clone());
        let fetched = if excerpt.is_fetched() {
            self.contention.tables.fetch_more(excerpt, &missed).await
        } else {
            // The first fetch chooses the snapshot.
            drop(excerpt);
            self.contention.tables.source(&self.rows_to_fetch).await.map(Some)
        };

        match fetched {
            Ok(Some(source)) => Ok(FetchOutcome::Extended(source)),
            Ok(None) => Ok(FetchOutcome::SnapshotExpired),
            Err(TableError::TooLarge { .. }) if self.has_earlier_reads => {
                self.rows_to_fetch = Wanted::default();
                Ok(FetchOutcome::TooLargeWithEarlierReads)
            }
            Err(error) => Err(error),
        }
    }
}
