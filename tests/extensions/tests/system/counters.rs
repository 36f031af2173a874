//! Two busy rows that all nodes count in: one by `add`, and one by `update`.

use std::collections::BTreeSet;

use starlings::prelude::*;

use crate::Fallible;
use crate::history::{Action, Answer, History};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Counter {
    Added,
    Updated,
}

/// The sums that clients were told.
#[derive(Debug, Default)]
pub(crate) struct Records(BTreeSet<(Counter, i64)>);

async fn counters(node: &Node) -> Result<Table<u8, i64>, TableError> {
    node.open_table("counters").await
}

pub(crate) async fn count(node: &Node, history: &History, counter: Counter) -> Answer {
    let Ok(table) = counters(node).await else { return Answer::NotDone };
    let key = counter as u8;
    let sum = match counter {
        Counter::Added => table.add(&key, 1).await,
        Counter::Updated => {
            table.update(&key, |sum| Some(sum.unwrap_or(0) + 1)).await.map(Option::unwrap)
        }
    };
    match sum {
        Ok(sum) => {
            assert!(
                history.records().counters.0.insert((counter, sum)),
                "{counter:?} was {sum} twice"
            );
            Answer::Done
        }
        Err(error) if error.is_retry_safe() => Answer::NotDone,
        Err(_) => Answer::Unknown,
    }
}

/// Each counter has all acknowledged increments, and none that was denied.
pub(crate) async fn check(nodes: &[Node], history: &History) -> Fallible<()> {
    for counter in [Counter::Added, Counter::Updated] {
        let answers: Vec<_> = {
            let records = history.records();
            let counts = records.requests.iter().filter(|it| it.action == Action::Count(counter));
            counts.map(|it| it.answer).collect()
        };
        let least = answers.iter().filter(|it| **it == Answer::Done).count();
        let most = answers.iter().filter(|it| **it != Answer::NotDone).count();
        for node in nodes {
            let sum =
                usize::try_from(counters(node).await?.fetch(&(counter as u8)).await?.unwrap_or(0))?;
            assert!(
                (least..=most).contains(&sum),
                "{counter:?} is {sum}, and not {least} to {most}"
            );
        }
    }
    Ok(())
}
