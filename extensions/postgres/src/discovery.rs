//! Discovery through the table `starlings.nodes`.

use starlings_discovery::DiscoveredNode;
use starlings_discovery::{DiscoveryError, DiscoveryStrategy, LocalNode};
use starlings_runtime::BoxFuture;
use starlings_tables::store::DatabaseError;
use tokio_postgres::types::Type;

use crate::Postgres;
use crate::connection::get;

/// The discovery strategy that [`Postgres::discovery`] returns.
///
/// Every 5 s, a node writes its address and reads those of the others. An address is deleted 30 s after its last write. A node
/// that listens on all interfaces must call `advertise` on its builder.
#[derive(Debug, Clone)]
pub struct PostgresDiscovery {
    postgres: Postgres,
    cluster: String,
}

impl PostgresDiscovery {
    pub(crate) fn new(postgres: Postgres, cluster: &str) -> Self {
        Self { postgres, cluster: cluster.to_owned() }
    }

    async fn meet(
        &self,
        name: &str,
        address: Option<&str>,
    ) -> Result<Vec<DiscoveredNode>, DatabaseError> {
        let rows = self
            .postgres
            .inner
            .pool
            .query(
                "select name, address from starlings.meet($1, $2, $3)",
                &[
                    (&self.cluster.as_bytes(), Type::BYTEA),
                    (&name, Type::TEXT),
                    (&address, Type::TEXT),
                ],
            )
            .await?;
        let node = |row| {
            Ok(DiscoveredNode {
                address: get(row, "address")?,
                node: get::<&str>(row, "name")?.parse().ok(),
            })
        };
        rows.iter().map(node).collect()
    }
}

impl DiscoveryStrategy for PostgresDiscovery {
    fn url(&self) -> String {
        format!("{}#{}", self.postgres.inner.settings.name, self.cluster)
    }

    fn look(
        &self,
        here: &LocalNode,
    ) -> BoxFuture<'static, Result<Vec<DiscoveredNode>, DiscoveryError>> {
        let (strategy, here) = (self.clone(), here.clone());
        Box::pin(async move {
            let nodes = strategy.meet(here.node.node.as_str(), here.address_to_publish()?).await;
            nodes.map_err(|error| DiscoveryError(error.to_string()))
        })
    }
}
