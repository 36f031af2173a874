//! The list of jobs, in the API and as a report.

use starlings::inspection::{Cell, Query};
use starlings::prelude::*;
use starlings_fixtures::{Fallible, secs};
use starlings_jobs::JobFilter;
use starlings_jobs::prelude::*;
use tokio::time::sleep;

use crate::common::Task::{Fail, Sleep, Succeed};
use crate::common::{Cluster, DAY, QUEUE, serve, simulate, work};

#[remote(name = "test.other")]
async fn other(_job: Job, _text: String) {}

#[test]
fn jobs_are_listed_by_state_and_function_in_pages() {
    simulate(async |world| {
        let cluster = Cluster::small(&world).await?;
        let guest = cluster.worker("w", 4).await?;
        let queue = cluster.queue();
        let dead = cluster.add(0, Fail(9)).max_failures(1).await?;
        let retrying = cluster.add(1, Fail(99)).await?;
        let running = cluster.add(2, Sleep(DAY)).await?;
        let mut others = Vec::new();
        for (days, priority) in [(3, Priority::Low), (2, Priority::High), (1, Priority::Low)] {
            others.push(queue.add(other, "a".into()).priority(priority).after(DAY * days).await?);
        }
        sleep(secs(12)).await;
        for (list, expected) in [
            (queue.jobs(JobFilter::Dead), vec![dead]),
            (guest.queue(QUEUE).jobs(JobFilter::Dead), vec![dead]),
            (queue.jobs(JobFilter::Running), vec![running]),
            (queue.jobs(JobFilter::Retrying), vec![retrying]),
            (queue.jobs(JobFilter::Waiting), [&others[..], &[retrying]].concat()),
            (queue.jobs(JobFilter::All).function("test.other"), others.clone()),
        ] {
            let mut page = list.clone().limit(2).await?;
            let mut ids = Vec::new();
            while let Some(last) = page.last() {
                ids.extend(page.iter().map(|job| job.info.id));
                page = list.clone().limit(2).after(&last.cursor).await?;
            }
            assert_eq!(ids, expected);
        }
        assert!(matches!(queue.jobs(JobFilter::All).after("7").await, Err(JobError::BadValue(_))));
        assert!(matches!(
            guest.queue(QUEUE).jobs(JobFilter::All).await,
            Err(JobError::BadSetting(_))
        ));
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn the_report_selects_jobs_and_shows_their_arguments() -> Fallible {
    for builder in
        [Node::builder("shop@localhost").positional_values(), Node::builder("shop@localhost")]
    {
        let node = builder.tables(TablesConfig::alone().in_memory()).start().await?;
        serve(&node, Worker::of(QUEUE).job(work)).await?;
        node.queue(QUEUE).add(work, (7, Succeed)).after(DAY).await?;
        node.queue("mail").add(other, "\x1b[2J".repeat(9000)).await?;
        let ask =
            async |filter: &str| node.report(node.name(), Query::new("jobs").filter(filter)).await;
        assert_eq!(ask("").await?.cell(0, "arguments"), Some(&None::<String>.into()));
        let all = ask("show=arguments").await?;
        assert_eq!(all.cell(0, "arguments"), Some(&r#"{"label":7,"task":"Succeed"}"#.into()));
        let Some(Cell::Text(large)) = all.cell(1, "arguments") else { panic!("{all:?}") };
        assert!(large.len() <= 4096 && large.contains("\\x1b[2J"), "{large}");
        let after = format!("after={}", all.cell(0, "cursor").unwrap());
        for filter in ["queue=mail", "state=waiting function=test.other", "other", &after] {
            assert_eq!(
                ask(filter).await?.column("queue").collect::<Vec<_>>(),
                [&"mail".into()],
                "{filter}"
            );
        }
        assert_eq!(ask("state=dead").await?.total, 0);
        assert!(ask("state=gone").await.unwrap_err().to_string().contains("must be waiting"));
    }
    Ok(())
}
