//! How an actor receives messages from other stores. They arrive in numbered *lines*, and the actor stores a *mark* for each line.
//!
//! Once the sender has deleted its messages, it *releases* the line, which removes the mark and raises the actor's *floor*. Without a
//! mark, a copy whose stamp is not above the floor is `Stale`. Marks that expired by time would repeat a message after a long outage.
//!
//! Invariant: once a message is applied, its receiver has either a mark that covers it, or a floor that is at least the stamp of every copy.

use std::collections::VecDeque;
use std::sync::Arc;

use starlings_runtime::Cx;

use super::Durable;
use super::in_memory::{Receipt, instance_of};
use super::serving::apply;
use super::stored::{MARKS, Origin, change_bytes, decode, delete, put};
use super::wire::{LineId, Message, Response};
use crate::proto::keys::bytes_of;
use crate::state::instance::Instance;

/// The first floor. It is above all times, so it refuses the copies from before a switch, whose floors were not converted.
const FLOOR_MIN: u64 = 1 << 62;

const RECENT_RELEASES_MAX: usize = 4096;

/// The latest releases of an instance. They raise the floor only for their own lines, since a busy sender would otherwise make every
/// stamp of a slower one stale.
#[derive(Default)]
pub(super) struct RecentReleases(VecDeque<Release>);

struct Release {
    line: LineId,
    floor_before: u64,
}

impl RecentReleases {
    fn add(&mut self, release: Release) {
        if self.0.len() == RECENT_RELEASES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(release);
    }

    /// Returns a floor that covers every release of this line.
    fn floor_for(&self, line: LineId, stored_floor: u64) -> u64 {
        if self.0.iter().any(|release| release.line == line) {
            return stored_floor;
        }
        self.0.front().map_or(stored_floor, |oldest| oldest.floor_before)
    }
}

struct Stored {
    mark: Option<u64>,
    floor: u64,
}

/// Applies one new message, so that no write changes a mark twice.
pub(super) async fn deliver<A: Durable>(
    actor: &mut A,
    cx: &mut Cx<A>,
    Origin { line, number: first }: Origin,
    stamp: u64,
    messages: &[Message],
) -> Result<Response, Response> {
    let mut through = instance_of(cx).admit_line(line, stamp).await?;
    if let Some((number, message)) =
        (first..=u64::MAX).zip(messages).find(|(number, _)| *number > through)
    {
        apply(actor, cx, message, &mut |_, _| Receipt::Mark(line, number))?;
        through = number;
    }
    Ok(Response::Applied { through })
}

impl Instance {
    /// Returns the number of the line's last applied message, or refuses a stamp that a release may cover.
    pub(super) async fn admit_line(&self, line: LineId, stamp: u64) -> Result<u64, Response> {
        let Stored { mark, floor } = self.read_mark(line).await?;
        let line_floor = self.state.lock().book().releases.floor_for(line, floor);
        if stamp <= FLOOR_MIN || (mark.is_none() && stamp <= line_floor) {
            return Err(Response::Stale { floor });
        }
        Ok(mark.unwrap_or(0))
    }

    pub(super) async fn release_mark(
        self: &Arc<Self>,
        line: LineId,
        stamp: u64,
    ) -> Result<Response, Response> {
        let Stored { mark, floor } = self.read_mark(line).await?;
        self.state.lock().book().releases.add(Release { line, floor_before: floor });
        if stamp <= FLOOR_MIN || (mark.is_none() && stamp <= floor) {
            return Ok(Response::Done);
        }

        let rows =
            vec![delete(MARKS, bytes_of(&line)), put(MARKS, self.floor_key(), &floor.max(stamp))];
        let added = self.add_to_commit(|state| {
            state.request_commit(Vec::new(), rows.iter().map(change_bytes).sum());
            state.add_rows(rows);
            Ok(())
        });
        added.map(|()| Response::Done).map_err(|error| Response::Refused(error.to_string()))
    }

    /// The actor waits for this read, and the read for the actor's commits.
    async fn read_mark(&self, line: LineId) -> Result<Stored, Response> {
        let number = self.state.lock().output.persisted();
        if !self.is_stored(number).await {
            return Err(Response::Refused("the receiver has lost its store".to_owned()));
        }

        let keys = [bytes_of(&line), self.floor_key()];
        let rows = self.tables.find_rows(MARKS, keys.iter().cloned().collect()).await;
        let rows = rows.map_err(|error| Response::Refused(error.to_string()))?;
        let [mark, floor] = keys.map(|key| decode(rows.get(&key)?));
        Ok(Stored { mark, floor: floor.unwrap_or(FLOOR_MIN) })
    }

    fn floor_key(&self) -> Vec<u8> {
        bytes_of(&("floor", &*self.key.kind, &*self.key.key))
    }
}
