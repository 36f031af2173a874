//! What a node shows if it has `jobs_in`, but not `store`.

use starlings::inspection::Query;
use starlings::prelude::*;
use starlings::until;
use starlings_fixtures::DEADLINE;
use starlings_jobs::prelude::*;

use crate::common::{Fallible, QUEUE, serve, shown, start};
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
    until(DEADLINE, is_reported).await?;
    let error = node.report(node.name(), Query::new("queues")).await.unwrap_err();
    assert!(error.to_string().contains("call `migrate`"), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_report_names_the_function_of_the_oldest_job() -> Fallible {
    let Some(server) = PostgresServer::start().await else { return Ok(()) };
    let node = start("a@test", &server).await?;
    node.queue(QUEUE).pause().await?;
    serve(&node).await?;
    node.queue(QUEUE).add(shown, ()).await?;
    let report = node.report(node.name(), Query::new("queues")).await?;
    assert_eq!(report.cell(0, "oldest_function"), Some(&"test.shown".into()));
    assert_eq!(report.cell(0, "waiting"), Some(&1_u64.into()));
    Ok(())
}
