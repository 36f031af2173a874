//! Deprecated names and methods still compile, and behave like their replacements.

#![expect(deprecated, unused_qualifications, reason = "they and their paths are what is tested")]

use std::time::Duration;

use starlings::discovery::{
    self, DiscoveryError, Here, LookError, Looking, Named, Place, Strategy,
};
use starlings::inspection::Escaped;
use starlings::keyed::RebalanceStatus;
use starlings::prelude::*;
use starlings::tables::{self, HaltReason, NoQuorumCause};
use starlings::{
    Claiming, DEFAULT_SCOPE, Full, GroupError, Groups, Metadata, NameError, Names, OnConflict,
    Pick, Plain, TooManyFacts, until,
};
use starlings_fixtures::world::start;
use starlings_fixtures::{DEADLINE, simulate};

const _: fn(Here) -> discovery::LocalNode = |node| node;
const _: fn(Looking) -> discovery::StrategyStatus = |status| status;
const _: fn(Named) -> discovery::NamedNode =
    |Named { cluster, node, address }| Named { cluster, node, address };
const _: fn(Claiming) -> starlings::Claim = starlings::names::Claiming::notify;
const _: [Full; 3] = [Full {}, starlings::names::Full, starlings::groups::Full];
const _: fn(Place) -> discovery::DiscoveredNode = |Place { address, node }| Place { address, node };
const _: fn(&dyn Strategy) -> &dyn discovery::DiscoveryStrategy = |strategy| strategy;
const _: fn(tables::Unsettled) -> tables::PendingWrite = |write| write;

#[test]
fn variants_are_imported_through_the_earlier_names_of_enums() {
    use starlings::Evening::Even;
    use starlings::keyed::Evening::UnderWay;
    use starlings::tables::Cause::Electing;
    use starlings::tables::Halt::Twin;

    assert_eq!([Even, UnderWay], [RebalanceStatus::Even, RebalanceStatus::UnderWay]);
    assert_eq!((Electing, Twin), (NoQuorumCause::Electing, HaltReason::Twin));
}

#[test]
fn the_earlier_name_of_a_generic_wrapper_makes_and_matches_it() {
    let made: Plain<&str> = starlings::inspection::Plain("a\nb");
    assert_eq!(made.to_string(), Escaped("a\nb").to_string());
    assert!(matches!(made, Plain("a\nb")));
}

/// A program may glob-import both the crate root and a module of its own that defines these names.
mod beside_the_root {
    mod own {
        pub(super) type Table = u8;
        pub(super) type TableError = u8;
        pub(super) type Lock = u8;
        pub(super) type Query = u8;
        pub(super) type Report = u8;
        pub(super) type Escaped = u8;
        pub(super) type RebalanceStatus = u8;
    }

    use own::*;
    use starlings::*;

    const _: fn(Node, Table, TableError, Lock) = |_, _, _, _| ();
    const _: fn(Query, Report, Escaped, RebalanceStatus) = |_, _, _, _| ();
}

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

#[tokio::test(start_paused = true)]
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
    assert_eq!(groups.look("group").len(), 1);
    assert_eq!(groups.pick("group", Pick::InTurn).as_ref(), Some(pid.any()));
}

#[test]
fn earlier_methods_of_caches_work() {
    simulate(async |world| {
        let node = start(&world, "a").await;
        let cache = node.open_cache("cache").await.unwrap();
        let (set, map) = (cache.set::<u8>("set"), cache.map::<u8>("map"));
        let load = async || Ok::<u8, String>(1);
        for key in ["kept", "touched"] {
            cache.put_for(key, &1, None).unwrap();
        }
        cache.put_for("put", &1, Some(Duration::ZERO)).unwrap();
        assert_eq!(cache.touch("touched", Some(Duration::ZERO)), Ok(true));
        assert_eq!(cache.get_with("loaded", Some(Duration::ZERO), load()).await.unwrap(), 1);
        assert_eq!(cache.get_or_load_for("loaded too", Duration::ZERO, load()).await.unwrap(), 1);
        assert_eq!(cache.put_if_absent_for("absent", &1, Duration::ZERO), Ok(true));
        cache.count_for("expiring", 1, Duration::ZERO).unwrap();
        assert_eq!((cache.count("counter", 2), cache.take("counter")), (Ok(2), Ok(Some(2_i64))));
        set.insert_for(&2, Duration::ZERO).unwrap();
        map.put_for("expiring", &2, Duration::ZERO).unwrap();
        set.insert(&1).unwrap();
        map.put("field", &1).unwrap();
        set.clear();
        map.clear();
        until(DEADLINE, async || cache.keys() == ["kept"]).await.unwrap();
        cache.clear();
        assert!(cache.keys().is_empty());
    });
}

#[tokio::test(start_paused = true)]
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
