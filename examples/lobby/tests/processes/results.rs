//! The results of the matches that a crowd has played.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::Cluster;
use crate::crowd::{Crowd, Scores};
use crate::{http, until};

/// Waits until each match that a player has seen has a result, and returns the results by id.
pub fn await_results(cluster: &Cluster, crowd: &Crowd) -> BTreeMap<String, Scores> {
    let mut results = BTreeMap::new();
    let unfinished = || {
        let mut ids = crowd.lock().matches.clone();
        ids.retain(|id| !results.contains_key(id));
        for id in &ids {
            if let (200, scores) = http::get(&cluster.address(0), &format!("/results/{id}")) {
                results.insert(id.clone(), serde_json::from_str(&scores).unwrap());
            }
        }
        ids
    };
    until(unfinished, BTreeSet::is_empty);
    results
}

/// Each player taps once, so a result must have every point that was shown, and no point twice.
pub fn assert_scores_are_kept(crowd: &Crowd, results: &BTreeMap<String, Scores>) {
    let shown_scores = crowd.lock().shown_scores.clone();
    assert!(2 * shown_scores.len() > results.len(), "most matches must have shown a score");

    for (id, shown) in &shown_scores {
        let result = &results[id];
        let is_kept = |(player, score): (&String, &u32)| (*score..=1).contains(&result[player]);
        assert!(shown.iter().all(is_kept), "{id} has shown {shown:?}, but ended with {result:?}");
    }
}
