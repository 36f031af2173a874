//! The program that each node runs.

use std::ops::Range;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_testing::World;

use crate::history::History;
use crate::plan::Plan;
use crate::{Fallible, accounts, bank, cached, deliveries, jobs, losses, services, topics};

#[derive(Debug, Clone)]
pub(crate) struct Company {
    pub(crate) plan: Plan,
    pub(crate) history: History,
}

fn name(number: usize) -> String {
    format!("n{number}@test")
}

impl Company {
    pub(crate) async fn start(&self, world: &World, numbers: Range<usize>) -> Fallible<Vec<Node>> {
        let company = self.clone();
        world
            .start_all(numbers.map(name), async move |builder| company.start_node(builder).await)
            .await
    }

    pub(crate) fn is_voter(&self, node: &Node) -> bool {
        (0..self.plan.voters).any(|number| name(number) == node.name().as_str())
    }

    async fn start_node(&self, mut builder: NodeBuilder) -> Fallible<Node> {
        let mut tables =
            TablesConfig::voters((0..self.plan.voters).map(name)).replicas_max(self.plan.replicas);
        if self.plan.has_files {
            tables = tables.stored_in("company.tables");
        }
        if self.plan.has_named_values {
            builder = builder.named_values();
        }
        if self.plan.drains {
            builder = builder.drain_within(Duration::from_secs(5));
        }
        let node = builder.tables(tables).spawnable::<services::Worker>().start().await?;
        node.ready().await;
        cached::open(&node).await?;
        topics::start(&node, &self.history)?;
        if self.plan.starts_in_background {
            let (company, own) = (self.clone(), node.clone());
            node.task(async move {
                while company.start_actors(&own).await.is_err() && !own.is_leaving() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            });
        } else {
            self.start_actors(&node).await?;
        }
        Ok(node)
    }

    async fn start_actors(&self, node: &Node) -> Result<Pid<Supervisor>, SpawnError> {
        let supervisor = Supervisor::one_for_one()
            .intensity(1000, Duration::from_secs(1))
            .child(accounts::ledger(self))
            .child(accounts::kind(self))
            .child(jobs::children(node, self))
            .child(bank::watcher())
            .child(losses::scribe(&self.history))
            .child(deliveries::clerk(&self.history))
            .child(services::leader(&self.history))
            .child(services::workers());
        supervisor.start(node).await
    }
}
