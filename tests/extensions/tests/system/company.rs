//! The program that each node runs.

use std::ops::Range;
use std::time::Duration;

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_tables::internal::testing::TablesConfigForTests as _;
use starlings_testing::{SimulatedDatabase, World};

use crate::history::History;
use crate::plan::Plan;
use crate::{
    Fallible, accounts, bank, cached, deliveries, jobs, losses, payments, services, topics,
};

/// The node that has another store than the cluster, or none.
pub(crate) const MISCONFIGURED: &str = "misconfigured@test";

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
        let (company, store) = (self.clone(), self.plan.has_database.then(|| world.database()));
        let startup = async move |builder| company.start_node(builder, store.clone()).await;
        world.start_all(numbers.map(name), startup).await
    }

    /// Starts a node that runs only the books, and keeps running if they are refused.
    pub(crate) async fn start_misconfigured(
        &self,
        world: &World,
        store: Option<SimulatedDatabase>,
    ) -> Fallible<Node> {
        let company = self.clone();
        let startup = async move |builder| -> Fallible<Node> {
            let node = company.connect(builder, store.clone()).await?;
            for child in [accounts::kind(&company), accounts::ledger(&company)] {
                let _ = Supervisor::one_for_one().child(child).start(&node).await;
            }
            Ok(node)
        };
        world.start([MISCONFIGURED], startup).await.map(|[node]| node)
    }

    pub(crate) fn is_voter(&self, node: &Node) -> bool {
        (0..self.plan.voters).any(|number| name(number) == node.name().as_str())
    }

    async fn connect(
        &self,
        mut builder: NodeBuilder,
        store: Option<SimulatedDatabase>,
    ) -> Fallible<Node> {
        if let Some(store) = store {
            builder = builder.store(store);
        }
        let mut tables = TablesConfig::voters((0..self.plan.voters).map(name))
            .replicas_max(self.plan.replicas)
            .in_memory();
        if self.plan.has_files {
            tables = tables.stored_in("company.tables");
        }
        if !self.plan.has_named_values {
            builder = builder.positional_values();
        }
        if self.plan.drains {
            builder = builder.drain_within(Duration::from_secs(5));
        }
        let node = builder.tables(tables).spawnable::<services::Worker>().start().await?;
        self.history.records().accounts.dead_letters.push(node.dead_letters());
        node.ready().await;
        Ok(node)
    }

    async fn start_node(
        &self,
        builder: NodeBuilder,
        store: Option<SimulatedDatabase>,
    ) -> Fallible<Node> {
        let node = self.connect(builder, store).await?;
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
            .child(payments::kind(self))
            .child(bank::watcher())
            .child(losses::scribe(&self.history))
            .child(deliveries::clerk(&self.history))
            .child(services::leader(&self.history))
            .child(services::workers());
        supervisor.start(node).await
    }
}
