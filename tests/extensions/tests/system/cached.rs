//! A cache with a file, in which each request writes a key of its own.

use std::collections::BTreeSet;

use starlings::prelude::*;

use crate::Fallible;
use crate::history::{Answer, History, RequestId};

const NAME: &str = "visits";

#[derive(Debug, Default)]
pub(crate) struct Records {
    /// Whether a disk was wiped, which loses the entries that no other replica had.
    pub(crate) was_wiped: bool,
}

pub(crate) async fn open(node: &Node) -> Fallible<Cache> {
    Ok(node.open_cache(NAME).stored_in("visits.cache").await?)
}

pub(crate) async fn put(node: &Node, id: RequestId) -> Answer {
    let Ok(cache) = node.open_cache(NAME).await else { return Answer::NotDone };
    if cache.put(&id.to_string(), &id).is_err() {
        return Answer::NotDone;
    }
    if cache.saved().await.is_ok() { Answer::Done } else { Answer::Unknown }
}

/// All replicas are equal, and have the entries that were saved to a file.
pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    let mut replicas = Vec::new();
    for node in nodes {
        let ids = open(node)
            .await?
            .iter()
            .map(|entry| String::from_utf8_lossy(entry.key()).parse().unwrap())
            .collect::<BTreeSet<RequestId>>();
        replicas.push(ids);
    }
    for (node, replica) in nodes.iter().zip(&replicas) {
        let different: Vec<_> = replica.symmetric_difference(&replicas[0]).collect();
        assert!(
            different.is_empty(),
            "the caches of {} and {} differ in {different:?}",
            node.name(),
            nodes[0].name()
        );
    }
    if history.records().cached.was_wiped {
        return Ok(());
    }
    history.check_effects(|action| action == crate::history::Action::CachePut, &replicas[0])
}
