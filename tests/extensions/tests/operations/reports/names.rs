//! The reports about actors show all names of an actor, and their filters match each.

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::{DEADLINE, secs, supervise};
use starlings_registry::Names;

use super::{Stuck, StuckMethods as _, on_one_clock, with_tables_on_one_clock};
use crate::diagnosed::{Row, rows, text};

/// Returns the row of the one actor that matches a filter.
async fn found_by(node: &Node, filter: &str) -> Row {
    let mut found = rows(node, Query::new("actors").filter(filter)).await;
    assert_eq!(found.len(), 1, "{filter}: {found:?}");
    found.remove(0)
}

#[tokio::test(start_paused = true)]
async fn an_actor_is_found_by_each_name_that_it_has_at_present() {
    let node = with_tables_on_one_clock().await;
    supervise(&node, Names::child("plugs")).await;
    let pid = node.spawn::<Stuck>(()).await.unwrap();
    node.register("socket", &pid).unwrap();
    node.names().claim("charger/c7\n", &pid).without_waiting().unwrap();
    node.names_in("plugs").claim("p1", &pid).without_waiting().unwrap();
    let strong = node.register_strong("billing", &pid).await.unwrap();

    for name in ["socket", "charger/c7", "plugs:p1", "billing"] {
        let row = found_by(&node, name).await;
        assert_eq!(text(&row, "names"), "socket");
        assert_eq!(text(&row, "cluster_names"), "billing charger/c7\n plugs:p1");
    }
    assert_eq!(node.actor_info(pid.any()).unwrap().names, ["socket"]);

    let successor = node.spawn::<Stuck>(()).await.unwrap();
    node.names().re_register("charger/c7\n", &successor).unwrap();
    assert_eq!(found_by(&node, "charger/c7").await["pid"], successor.any().clone().into());
    strong.unlock().await.unwrap();
    let names = async || found_by(&node, "socket").await["cluster_names"].clone();
    until(DEADLINE, async || names().await == "plugs:p1".into()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_long_list_of_names_is_shortened_but_searched_and_listed_in_full() {
    let node = on_one_clock().await;
    let pid = node.spawn::<Stuck>(()).await.unwrap();
    let names: Vec<_> = (100..200).map(|number| format!("plug-{number}")).collect();
    for name in &names {
        node.names().claim(name, &pid).without_waiting().unwrap();
    }

    let row = found_by(&node, "plug-199").await;
    let cell = text(&row, "cluster_names");
    assert!(cell.starts_with("plug-199 plug-100 ") && cell.ends_with("(and 84 more)"), "{cell}");

    let actor = rows(&node, Query::new("actor").filter(format!("{:?}", pid.any()))).await;
    assert_eq!(actor.iter().map(|row| text(row, "cluster_name")).collect::<Vec<_>>(), names);
    assert!(actor.iter().all(|row| row["name"] == Cell::Empty));
}

#[tokio::test(start_paused = true)]
async fn the_slowest_actor_of_a_type_is_named_by_its_cluster_name() {
    let node = on_one_clock().await;
    let pid = node.spawn::<Stuck>(()).await.unwrap();
    node.names().claim("charger/c7", &pid).without_waiting().unwrap();
    pid.hang().unwrap();
    tokio::time::sleep(secs(3)).await;

    let types = rows(&node, Query::new("types").filter("it.stuck")).await;
    assert_eq!(text(&types[0], "slowest_name"), "charger/c7");
}

#[tokio::test(start_paused = true)]
async fn a_limit_bounds_the_names_that_are_looked_up_but_not_those_that_are_sorted() {
    let node = on_one_clock().await;
    supervise(&node, Names::child("unused")).await;
    let first = node.spawn::<Stuck>(()).await.unwrap();
    for number in 100..200 {
        node.names().claim(&format!("plug-{number}"), &first).without_waiting().unwrap();
    }
    let last = node.spawn::<Stuck>(()).await.unwrap();
    node.names().claim("socket", &last).without_waiting().unwrap();

    let actor = Query::new("actor").filter(format!("{:?}", first.any())).limit(1);
    let report = node.report(node.name(), actor.clone()).await.unwrap();
    assert_eq!((report.cell(0, "cluster_name"), report.total), (Some(&"plug-100".into()), 2));
    let sorted = rows(&node, actor.sort_by("cluster_name")).await;
    assert_eq!(text(&sorted[0], "cluster_name"), "plug-199");

    for column in ["pid", "cluster_names"] {
        let actors = rows(&node, Query::new("actors").sort_by(column).limit(1)).await;
        assert_eq!(text(&actors[0], "cluster_names"), "socket", "sorted by {column}");
    }
}
