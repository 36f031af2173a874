//! Fetches the rows that a transaction's closure has missed on a node without a replica (a *guest*).
//!
//! A guest reads an *excerpt*: those rows of a snapshot that it has fetched from the leader. All fetches of one attempt read the
//! same snapshot. If that snapshot has expired, the retry loop begins a new attempt.

use crate::error::{TableError, counted};
use crate::service::Tables;
use crate::table::fetch::{Source, Wanted};

/// The maximum number of fetches of one attempt on a guest.
const FETCHES_MAX: usize = 10_000;

/// The rows that a transaction has had to fetch. It stays empty on a node with a replica.
#[derive(Default)]
pub(super) struct GuestReads {
    rows: Wanted,
    /// Whether `rows` includes reads of earlier attempts.
    has_earlier_reads: bool,
    /// How many fetches the current attempt has made.
    fetch_count: usize,
}

impl GuestReads {
    /// The rows that the closure has missed so far, which a new attempt fetches in advance.
    pub(super) fn rows(&self) -> &Wanted {
        &self.rows
    }

    pub(super) fn begin_attempt(&mut self) {
        self.has_earlier_reads = !self.rows.is_empty();
        self.fetch_count = 0;
    }

    /// Returns `excerpt` with the missed rows added, or `None` if the transaction needs a new attempt.
    pub(super) async fn fetch(
        &mut self,
        tables: &Tables,
        excerpt: Source,
        missed: Wanted,
    ) -> Result<Option<Source>, TableError> {
        self.count_fetch()?;
        self.rows.extend(missed.clone());

        let fetched = if excerpt.is_fetched() {
            tables.fetch_more(excerpt, &missed).await
        } else {
            // The first fetch chooses the snapshot.
            drop(excerpt);
            tables.source(&self.rows).await.map(Some)
        };

        if self.has_earlier_reads && matches!(fetched, Err(TableError::TooLarge { .. })) {
            // The excerpt may fit without the reads of earlier attempts.
            self.rows = Wanted::default();
            return Ok(None);
        }
        fetched
    }

    fn count_fetch(&mut self) -> Result<(), TableError> {
        self.fetch_count += 1;
        TableError::check_size(counted::FETCHES, self.fetch_count, FETCHES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_is_refused_only_beyond_the_limit_that_its_error_reports() {
        let mut reads = GuestReads::default();
        for _ in 0..FETCHES_MAX {
            reads.count_fetch().unwrap();
        }

        let refused = reads.count_fetch();
        assert!(matches!(
            refused,
            Err(TableError::TooLarge { size: 10_001, size_max: 10_000, .. })
        ));
    }
}
