//! A job store for 0.1.3 outside the project. Its database is always down, so the program sees that error.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use starlings::prelude::*;
use starlings::store::DatabaseError;
use starlings_jobs::prelude::*;
use starlings_jobs::store::{
    Answer, Change, Changed, Claim, Controls, Head, Inheritance, JobStore, QueueStore,
    QueueSummary, Status, Step, Stepped, Takeover,
};

#[derive(Debug)]
struct Down;

fn down<'a, T: Send + 'a>() -> Answer<'a, T> {
    Box::pin(ready(Err(DatabaseError::Unavailable("closed for the night".to_owned()).into())))
}

impl JobStore for Down {
    fn queue(&self, _name: &str) -> Arc<dyn QueueStore> {
        Arc::new(Self)
    }

    fn summaries(&self, _dead_count: usize) -> Answer<'_, Vec<QueueSummary>> {
        down()
    }
}

impl QueueStore for Down {
    fn change<'a>(&'a self, _change: &'a Change) -> Answer<'a, Changed> {
        down()
    }

    fn change_within(
        &self,
        _: &mut starlings::tables::Tx<'_>,
        _: &Change,
    ) -> Result<Changed, TableError> {
        Err(TableError::OtherStore)
    }

    fn job(&self, _id: starlings_jobs::JobId) -> Answer<'_, Option<Status>> {
        down()
    }

    fn dead_jobs(&self, _count: usize) -> Answer<'_, Vec<(starlings_jobs::JobId, Status)>> {
        down()
    }

    fn head(&self) -> Answer<'_, Option<Head>> {
        down()
    }

    fn probe_dispatcher(&self) -> Answer<'_, u64> {
        down()
    }

    fn take_over<'a>(&'a self, takeover: &'a Takeover) -> Answer<'a, Option<Inheritance>> {
        let _first = takeover.head_after(None).map(|head| Inheritance { head, attempts: vec![] });
        down()
    }

    fn step<'a>(&'a self, step: &'a Step) -> Answer<'a, Stepped> {
        let _wishes: (usize, bool, bool) =
            (step.picks_max(), step.allows_read_ahead(), step.must_confirm());
        let _counts = (step.wanted().len(), step.ended().len(), step.head().encode().len());
        let plan = step.plan(Duration::ZERO, Controls::default(), |_function| Vec::new());
        let stepped = Stepped::new(plan.head_after(plan.picks.len()), Duration::ZERO);
        let _claimed: Vec<starlings_jobs::JobId> = stepped.claims.iter().map(Claim::job).collect();
        down()
    }
}

#[remote(name = "compat.nothing")]
async fn nothing(_job: Job) {}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("store@compat").jobs_in(Down).start().await?;
    let error = node.queue("work").add(nothing, ()).await.unwrap_err();
    assert!(error.to_string().contains("closed for the night"), "{error}");
    Ok(())
}
