//! Many users, each on a thread, and what they have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread;

use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

use crate::bot::Bot;
use crate::cluster::{Cluster, NODES};
use crate::until;

pub const USERS: usize = 18;
pub const ROOMS: usize = 3;

/// The scores of one match, by player.
pub type Scores = BTreeMap<String, u32>;

#[derive(Debug)]
#[expect(dead_code, reason = "a failing test prints the fields")]
pub struct Disconnection {
    pub user: usize,
    pub node: u16,
    pub why: String,
}

/// The test's orders to the users, and their observations.
#[derive(Default)]
pub struct Shared {
    pub frozen_node: Option<u16>,
    pub is_resting: bool,
    pub has_ended: bool,

    pub disconnections: Vec<Disconnection>,
    pub refusals: Vec<Value>,
    /// The ids of all matches whose start a player has seen.
    pub matches: BTreeSet<String>,
    /// The scores that a player has last been shown, by the id of the match.
    pub shown_scores: BTreeMap<String, Scores>,
    /// Each listener with each speaker that it has heard in its room.
    heard: BTreeSet<(usize, String)>,
    whispered_to: BTreeSet<usize>,
    have_played: BTreeSet<usize>,
}

impl Shared {
    pub fn note(&mut self, user: usize, event: &Value) {
        if let Some(said) = event.get("said") {
            self.heard.insert((user, said["from"].to_string()));
        } else if event.get("whispered").is_some() {
            self.whispered_to.insert(user);
        } else if let Some(started) = event.get("started") {
            self.matches.insert(started["id"].as_str().unwrap().to_owned());
            self.have_played.insert(user);
        } else if let Some(scored) = event.get("scored") {
            let scores = serde_json::from_value(scored["scores"].clone()).unwrap();
            self.shown_scores.insert(scored["id"].as_str().unwrap().to_owned(), scores);
        } else if let Some(refused) = event.get("refused") {
            self.refusals.push(refused.clone());
        }
    }
}

pub struct Crowd(Arc<Mutex<Shared>>);

impl Crowd {
    pub fn start(cluster: &Cluster) -> Self {
        let crowd = Self(Arc::default());
        for user in 0..USERS {
            let (shared, addresses) = (crowd.0.clone(), NODES.map(|node| cluster.address(node)));
            thread::spawn(move || Bot::new(&shared, &addresses, user).run());
        }
        crowd
    }

    pub fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock()
    }

    /// Waits until, from now on, each user has heard everyone in its room, received a whisper, and begun a match.
    #[track_caller]
    pub fn wait_until_all_are_served(&self) {
        let mut shared = self.lock();
        (shared.heard, shared.whispered_to, shared.have_played) = Default::default();
        drop(shared);

        let counts = || {
            let shared = self.lock();
            [shared.heard.len(), shared.whispered_to.len(), shared.have_played.len()]
        };
        until(counts, |counts| *counts == [USERS * USERS / ROOMS, USERS, USERS]);
    }

    /// Checks that only users of this node have been disconnected since the previous check.
    #[track_caller]
    pub fn assert_only_disconnected_from(&self, node: u16) {
        let disconnections = std::mem::take(&mut self.lock().disconnections);
        assert!(disconnections.iter().all(|lost| lost.node == node), "{disconnections:#?}");
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.lock().has_ended = true;
    }
}
