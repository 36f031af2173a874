//! The deprecated names and methods: each use of them compiles, and does what its successor does.

#![expect(deprecated, unused_qualifications, reason = "they and their paths are what is tested")]

use std::time::Duration;

use starlings::discovery::{self, DiscoveryError, Here, LookError, Looking, Named};
use starlings::prelude::*;
use starlings::{
    Claiming, DEFAULT_SCOPE, Full, GroupError, Groups, Metadata, NameError, Names, OnConflict,
    TooManyFacts, until,
};

use crate::shell::DEADLINE;

const _: fn(Here) -> discovery::LocalNode = |node| node;
const _: fn(Looking) -> discovery::StrategyStatus = |status| status;
const _: fn(Named) -> discovery::NamedNode =
    |Named { cluster, node, address }| Named { cluster, node, address };
const _: fn(Claiming) -> starlings::Claim = starlings::names::Claiming::notify;
const _: [Full; 3] = [Full {}, starlings::names::Full, starlings::groups::Full];

#[test]
fn the_earlier_name_of_an_error_makes_and_matches_it() {
    let made: Result<(), LookError> = Err(LookError("why".to_owned()));
    assert_eq!(made, Err(DiscoveryError("why".to_owned())));
    assert!(matches!(made, Err(LookError(why)) if why == "why"));
}

#[test]
fn the_earlier_name_of_a_unit_struct_makes_and_matches_it() {
    assert_eq!(NameError::from(Full), NameError::Full(TooManyFacts));
    assert!(matches!(GroupError::from(TooManyFacts), GroupError::Full(Full)));
}

#[tokio::test]
async fn earlier_methods_of_names_and_groups_work() {
    let node = Node::builder("a@localhost").start().await.unwrap();
    let pid = Supervisor::dynamic().start(&node).await.unwrap();
    let (names, groups) = (Names::of(&node, DEFAULT_SCOPE), Groups::of(&node, DEFAULT_SCOPE));
    let metadata = Metadata::new(b"data").unwrap();
    names.register_with("name", &pid, metadata.clone(), OnConflict::Notify).unwrap();
    groups.join("group", &pid).unwrap();
    assert_eq!(node.names().metadata("name"), Some(metadata));
    assert_eq!(node.names().names(), [("name".to_owned(), pid.any().clone())]);
    assert_eq!(node.groups().groups(), ["group"]);
}

#[tokio::test]
async fn earlier_methods_of_caches_work() {
    let node = Node::builder("a@localhost").start().await.unwrap();
    let cache = node.open_cache("cache").await.unwrap();
    let (set, map) = (cache.set::<u8>("set"), cache.map::<u8>("map"));
    let load = async || Ok::<u8, String>(1);
    for key in ["kept", "touched"] {
        cache.put_for(key, &1, None).unwrap();
    }
    cache.put_for("put", &1, Some(Duration::ZERO)).unwrap();
    assert_eq!(cache.touch("touched", Some(Duration::ZERO)), Ok(true));
    assert_eq!(cache.get_with("loaded", Some(Duration::ZERO), load()).await.unwrap(), 1);
    set.insert(&1).unwrap();
    map.put("field", &1).unwrap();
    set.clear();
    map.clear();
    until(DEADLINE, async || cache.keys() == ["kept"]).await.unwrap();
    cache.clear();
    assert!(cache.keys().is_empty());
}

#[tokio::test]
async fn the_inspector_and_holdings_agree_with_the_reports() {
    use starlings::inspection::{
        Cell, Holding, Inspector, InspectorMethods as _, NodeStats, Query, TreeNode,
    };

    let node = Node::builder("a@localhost").start().await.unwrap();
    let column = async |query: Query, column: &str| -> Vec<Cell> {
        node.report(node.name(), query).await.unwrap().column(column).cloned().collect()
    };
    let inspector: Pid<Inspector> = node.inspector(node.name()).await.unwrap();
    assert_eq!(starlings::inspector(&node, node.name()).await.unwrap(), inspector);

    let info = inspector.info(inspector.any().clone()).await.unwrap().unwrap();
    let actor = Query::new("actor").filter(inspector.to_string());
    assert_eq!(column(actor, "type").await, [info.type_name.into()]);

    let NodeStats { spawned, .. } = inspector.stats().await.unwrap();
    assert_eq!(column("node".into(), "spawned").await, [spawned.into()]);

    let tree = inspector.tree().await.unwrap().into_iter();
    let ids: Vec<_> = tree.map(|TreeNode { id, .. }| Cell::from(id)).collect();
    assert_eq!(column("tree".into(), "id").await, ids);

    let holdings = node.holdings(node.name()).await.unwrap().into_iter();
    let services: Vec<_> = holdings.map(|Holding { service, .. }| Cell::from(service)).collect();
    assert_eq!(column("services".into(), "service").await, services);
}
