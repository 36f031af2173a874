//! A match, in which the player who taps most often wins. It is a resident, so it outlasts the node that runs it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::{actors::HandedOn, caches::Confirm, prelude::*};

use crate::connection::connection_of;
use crate::protocol::{Event, Scores};

pub const MATCHES: &str = "matches";
/// The cache of the scores of finished matches, by id.
pub const RESULTS: &str = "results";

const SECOND: Duration = Duration::from_secs(1);
const MATCH_SECONDS: u32 = 10;
const RESULT_TTL: Duration = Duration::from_secs(3600);

#[derive(Serialize, Deserialize)]
pub struct Match {
    id: String,
    scores: Scores,
    seconds_left: u32,
}

#[derive(Debug)]
struct Tick;

#[actor(name = "lobby.match")]
impl Match {
    /// Continues after a planned move, and begins again after a crash.
    fn init(id: String, players: Vec<String>, cx: &mut Cx<Self>) -> Self {
        cx.send_every(SECOND, || Tick);
        let scores = players.into_iter().map(|player| (player, 0)).collect();
        cx.handed_on().unwrap_or(Self { id, scores, seconds_left: MATCH_SECONDS })
    }

    fn terminate(&mut self, _reason: &ExitReason, cx: &mut Cx<Self>) {
        let _ = cx.hand_on(self);
    }

    /// Receives the state of a second instance, when a node that was frozen or cut off returns.
    #[info]
    fn merge(&mut self, other: HandedOn) -> Result<()> {
        for (player, score) in other.read::<Self>()?.scores {
            self.scores.entry(player).and_modify(|own| *own = score.max(*own));
        }
        Ok(())
    }

    #[cast]
    fn tap(&mut self, player: String) {
        self.scores.entry(player).and_modify(|score| *score += 1);
    }

    #[info]
    async fn tick(&mut self, _: Tick, cx: &mut Cx<Self>) -> Result<()> {
        self.seconds_left = self.seconds_left.saturating_sub(1);
        if self.seconds_left > 0 {
            return Ok(());
        }

        // The cluster forgets the match when it stops, so other nodes should have its result before then.
        let results = cx.node().cache(RESULTS)?;
        results.put_with_ttl(&self.id, &self.scores, RESULT_TTL)?;
        let _ = results.confirm(Confirm::Connected, SECOND).await;

        let finished = Event::Finished { id: self.id.clone(), scores: self.scores.clone() };
        for player in self.scores.keys() {
            // A player who misses the event can still look the result up.
            let _ = connection_of(cx.node(), player).deliver(finished.clone());
        }
        cx.stop(ExitReason::Normal);
        Ok(())
    }
}
