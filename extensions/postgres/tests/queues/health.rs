//! What a node shows if it has `jobs_in`, but not `store`.

use starlings::inspection::Query;
use starlings::prelude::*;
use starlings::until;

use crate::common::{DEADLINE, Fallible, serve, start};
use crate::servers::PostgresServer;

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_reports_a_missing_schema_as_a_problem() -> Fallible {
    let Some(server) = PostgresServer::start_empty().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    serve(&node).await?;
    let is_reported = async || {
        let report = node.report(node.name(), Query::new("problems")).await.unwrap();
        report.cell(0, "kind") == Some(&"JobStoreUnusable".into())
    };
    Ok(until(DEADLINE, is_reported).await?)
}
