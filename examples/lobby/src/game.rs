//! A match, in which the player who taps most often wins. It is a resident, so it outlasts the node that runs it.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::{actors::HandedOn, caches::Confirm, keyed::ResidentFate, prelude::*};

use crate::connection::connection_of;
use crate::protocol::{Event, Scores};

pub const MATCHES: &str = "matches";
/// The cache of the scores of finished matches, by id.
pub const RESULTS: &str = "results";

const SECOND: Duration = Duration::from_secs(1);
const MATCH_SECONDS: u32 = 10;
/// A match outlives its last second, so that taps which are still on their way do not become dead letters.
const LIFE_SECONDS: u32 = MATCH_SECONDS + 2;
const RESULT_TTL: Duration = Duration::from_secs(3600);

/// The arguments of a match.
#[derive(Serialize, Deserialize)]
pub struct Setup {
    pub id: String,
    pub players: Vec<String>,
}

/// The checkpoint of a match.
#[derive(Default, Serialize, Deserialize)]
pub struct Progress {
    scores: Scores,
    seconds: u32,
}

pub struct Match {
    id: String,
    progress: Progress,
}

#[derive(Debug)]
struct Tick;

#[actor(name = "lobby.match")]
impl Match {
    fn init(setup: Setup, cx: &mut Cx<Self>) -> Result<Self> {
        let mut progress: Progress = cx.handed_on_or_default()?;
        for player in setup.players {
            progress.scores.entry(player).or_insert(0);
        }

        cx.send_every(SECOND, || Tick);
        Ok(Self { id: setup.id, progress })
    }

    #[cast]
    async fn tap(&mut self, player: String, cx: &mut Cx<Self>) -> Result<()> {
        if self.progress.seconds >= MATCH_SECONDS {
            return Ok(());
        }
        let Some(score) = self.progress.scores.get_mut(&player) else { return Ok(()) };
        *score += 1;

        // The players see a score only once it would survive the loss of this node.
        if cx.checkpoint(&self.progress)?.confirmed().await.is_ok() {
            let (id, scores) = (self.id.clone(), self.progress.scores.clone());
            self.tell_players(&Event::Scored { id, scores }, cx);
        }
        Ok(())
    }

    #[info]
    async fn tick(&mut self, _: Tick, cx: &mut Cx<Self>) -> Result<()> {
        self.progress.seconds += 1;
        if self.progress.seconds == MATCH_SECONDS {
            self.finish(cx).await?;
        }

        cx.checkpoint(&self.progress)?;
        if self.progress.seconds >= LIFE_SECONDS {
            cx.stop(ExitReason::Normal);
        }
        Ok(())
    }

    /// Receives the state of a second instance, when a node that was frozen or cut off returns.
    #[info]
    fn merge(&mut self, other: HandedOn) -> Result<()> {
        for (player, score) in other.read::<Progress>()?.scores {
            self.progress.scores.entry(player).and_modify(|own| *own = score.max(*own));
        }
        Ok(())
    }

    async fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        let is_running = self.progress.seconds < MATCH_SECONDS;
        if is_running && cx.resident_fate(reason).await == ResidentFate::Ends {
            let _ = self.finish(cx).await;
        }
    }

    async fn finish(&mut self, cx: &mut Cx<Self>) -> Result<()> {
        // The cluster forgets the match when it stops, so other nodes should have its result before then.
        let (id, scores) = (self.id.clone(), self.progress.scores.clone());
        let results = cx.node().cache(RESULTS)?;
        let taps: u32 = scores.values().sum();
        results.put_versioned_with_ttl(&id, taps.into(), &scores, RESULT_TTL)?;
        let _ = results.confirm(Confirm::Connected, SECOND).await;

        self.tell_players(&Event::Finished { id, scores }, cx);
        Ok(())
    }

    fn tell_players(&self, event: &Event, cx: &Cx<Self>) {
        for player in self.progress.scores.keys() {
            // A player who misses the event can still look the result up.
            let _ = connection_of(cx.node(), player).deliver(event.clone());
        }
    }
}
