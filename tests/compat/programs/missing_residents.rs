//! A program can tell that a resident does not exist, as in 0.1.7.

use starlings::prelude::*;

struct Game;

#[actor(name = "compat.missing_residents.game")]
impl Game {
    fn init() -> Self {
        Self
    }

    #[call]
    fn score(&self) -> u32 {
        0
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::local().await?;
    let games = Keyed::<Game>::residents().into_child("games");
    Supervisor::one_for_one().child(games).start(&node).await?;

    let games = node.keyed::<Game>("games");
    assert!(games.get("final").score().await.is_err_and(|error| error.is_no_resident()));
    let called = games.via("final").call(|game| game.score()).await;
    assert!(called.is_err_and(|error| error.is_no_resident()));

    games.start("final", ()).await?;
    assert_eq!(games.get("final").score().await?, 0);
    Ok(())
}
