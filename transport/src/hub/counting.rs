//! The traffic of the sessions that are up, and of all that there have been.

use super::Hub;
use crate::receiver::Receiver;
use crate::traffic::{SessionTraffic, Traffic, add};

impl<R: Receiver> Hub<R> {
    /// The sum over all sessions since the start, and each one that is up. No sum is below an earlier one: a session moves
    /// to the ended ones under the same lock.
    pub(crate) fn traffic(&self) -> ([Traffic; 3], Vec<SessionTraffic>) {
        let board = self.board.lock();
        let (mut total, mut sessions) = (board.ended, Vec::new());
        for (peer, live) in &board.live {
            let (lanes, age) =
                (live.session.carried(), self.clock.now().saturating_sub(live.since));
            add(&mut total, lanes);
            let address = board.book.addresses(peer).into_iter().next();
            sessions.push((
                SessionTraffic { peer: peer.clone(), address, age, lanes },
                live.session.clone(),
            ));
        }
        // The locks of the lanes are not taken under that of the board.
        drop(board);
        for (traffic, session) in &mut sessions {
            let queued = session.queued();
            add(&mut traffic.lanes, queued);
            add(&mut total, queued);
        }
        (total, sessions.into_iter().map(|(traffic, _)| traffic).collect())
    }
}
