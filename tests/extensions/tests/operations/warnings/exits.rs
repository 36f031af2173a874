//! Which exits count as failures does not depend on the words that a program chooses.

use starlings::prelude::*;
use starlings_fixtures::alone;

use super::links::{Customer, CustomerMethods as _, customer, host_customers, link};
use crate::diagnosed::{row_where, rows, text};

async fn failures(node: &Node) -> Vec<String> {
    let mut events = rows(node, "events").await;
    events.retain(|row| text(row, "topic") == "failures");
    events.iter().map(|row| text(row, "why").to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_programs_own_idle_or_stopped_is_a_failure_and_no_passivation() {
    let node = alone().await;
    host_customers(&node).await;
    for kind in ["Jammed", "Stopped", "Idle"] {
        let actor = customer(&node, kind).await;
        let exit = node.monitor(&actor);
        actor.exit_with(kind.to_owned()).unwrap();
        exit.await;
        assert!(failures(&node).await.contains(&format!("{kind}: by the program")));
    }

    let counts = row_where(&node, "keyed", |row| row["actors"] == 0_u64.into()).await;
    assert_eq!(counts["passivations"], 0_u64.into());
}

#[tokio::test(start_paused = true)]
async fn a_passivated_actor_and_the_actors_linked_to_it_have_not_failed() {
    let node = alone().await;
    host_customers(&node).await;
    let actor = customer(&node, "acme").await;
    let helper_exit = node.monitor(&actor.spawn_helper().await.unwrap());
    let mut exits = vec![helper_exit];
    for other in [customer(&node, "other").await, node.spawn::<Customer>(()).await.unwrap()] {
        link(&other, &actor).await;
        exits.push(node.monitor(&other));
    }

    actor.rest().unwrap();
    for exit in exits {
        assert_eq!(exit.await.reason.kind(), "Idle");
    }

    row_where(&node, "keyed", |row| row["passivations"] == 1_u64.into()).await;
    assert_eq!(failures(&node).await, [""; 0]);
}
