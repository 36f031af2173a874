//! The database that the store setting names, with the features of this build.

#![cfg_attr(not(feature = "postgres"), allow(unused, clippy::unused_async, reason = "no schema"))]

use std::time::Duration;

use futures_util::future::{FutureExt as _, LocalBoxFuture, ok};
use starlings_core::{nodes::NodeBuilder, store::DatabaseError};

use crate::{Fallible, Settings};

/// The pause between two attempts to migrate, each of which is logged.
const MIGRATION_PAUSE: Duration = Duration::from_secs(2);

/// Completes when the database has the schema of this build.
pub(crate) type Migration = LocalBoxFuture<'static, Fallible>;

/// Makes the database the node's store, and its discovery strategy if it has no other.
pub(crate) async fn apply(
    builder: NodeBuilder,
    settings: &Settings,
    service: &str,
) -> Fallible<(NodeBuilder, Migration)> {
    let url = settings.value("STORE").unwrap_or_default();
    let cluster = settings.meets_in_database().then_some(service).into_iter();
    match settings.database() {
        None => Ok((builder, ok(()).boxed_local())),
        #[cfg(feature = "postgres")]
        Some("postgres") => {
            let store = starlings_postgres::Postgres::new(url)?;
            let builder = cluster.fold(builder, |it, name| it.discover_by(store.discovery(name)));
            #[cfg(feature = "jobs")]
            let builder = starlings_jobs::JobsIn::jobs_in(builder, store.clone());
            let builder = builder.store(store.clone());
            // The node uses the schema from its start. In an outage it starts anyway, so that its probes answer.
            let mut is_migrated = is_done(store.migrate().await)?;
            let migration = async move {
                while !is_migrated {
                    tokio::time::sleep(MIGRATION_PAUSE).await;
                    is_migrated = is_done(store.migrate().await)?;
                }
                Ok(())
            };
            Ok((builder, migration.boxed_local()))
        }
        #[cfg(feature = "redis")]
        Some("redis") => {
            let store = starlings_redis::Redis::new(url)?;
            let builder = cluster.fold(builder, |it, name| it.discover_by(store.discovery(name)));
            Ok((builder.store(store), ok(()).boxed_local()))
        }
        Some(it) => Err(format!("the store needs the feature `{it}` of starlings-runner").into()),
    }
}

/// Fails for a wrong setting, and only logs an outage.
fn is_done(outcome: Result<(), DatabaseError>) -> Fallible<bool> {
    if let Err(error @ DatabaseError::Misconfigured(_)) = outcome {
        return Err(error.into());
    }
    Ok(outcome.inspect_err(|reason| tracing::warn!(%reason, "cannot migrate yet")).is_ok())
}
