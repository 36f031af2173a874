//! What a client and the lobby say to each other, as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    Join { room: String },
    Say { text: String },
    Whisper { to: String, text: String },
    Play { against: String },
    Tap { id: String },
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Joined { room: String, users: usize, node: String },
    Said { from: String, text: String },
    Whispered { from: String, text: String },
    Started { id: String, players: Vec<String> },
    Scored { id: String, scores: Scores },
    Finished { id: String, scores: Scores },
    Refused { why: String },
    // A whisper is answered with one of these.
    Sent { to: String, text: String },
    Offline { to: String, text: String },
}

pub type Scores = BTreeMap<String, u32>;

/// Returns an id that nobody can guess.
pub fn new_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}
