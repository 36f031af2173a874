//! Residents that collect numbers, and their clients.
//!
//! A number belongs to the resident whose id is its remainder by 1,000. Each instance prints `began ID`.

use std::collections::BTreeSet;
use std::time::Duration;

use starlings::keyed::{CheckpointError, Kind};
use starlings::prelude::*;
use starlings::until;
use starlings_processes::trio::Failure;

const IDS: u64 = 1_000;
const LOADED_IDS: u64 = 30;
const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) type Entries = BTreeSet<u64>;

pub(crate) struct Notebook(Entries);

#[actor(name = "test.notebook")]
impl Notebook {
    fn init(id: u64, cx: &mut Cx<Self>) -> Result<Self> {
        println!("began {id}");
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    async fn enter(&mut self, number: u64, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        self.0.insert(number);
        cx.checkpoint(&self.0)?.confirmed().await
    }

    #[call]
    fn entries(&self) -> Entries {
        self.0.clone()
    }

    #[call]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }
}

pub(crate) async fn start(notebooks: &Kind<Notebook>, id: u64) -> Result<(), Failure> {
    notebooks.start(&id.to_string(), id).await?;
    enter(notebooks, id).await?;
    println!("started {id}");
    Ok(())
}

pub(crate) async fn finish(notebooks: &Kind<Notebook>, id: &str) -> Result<(), Failure> {
    notebooks.get(id).finish().await?;
    await_end(notebooks, id).await
}

pub(crate) async fn stop(notebooks: &Kind<Notebook>, id: &str) -> Result<(), Failure> {
    notebooks.stop(id).await?;
    await_end(notebooks, id).await
}

pub(crate) async fn load(notebooks: Kind<Notebook>, first: u64) {
    for round in 0..u64::MAX {
        let number = first + round * IDS + round % LOADED_IDS;
        if let Err(error) = enter(&notebooks, number).await {
            eprintln!("could not enter {number}: {error}");
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(crate) async fn list(notebooks: &Kind<Notebook>, request: u64) -> Result<(), Failure> {
    for id in notebooks.list().await? {
        println!("running {id}");
        for number in notebooks.get(id).entries().await? {
            println!("found {number}");
        }
    }
    println!("listed {request}");
    Ok(())
}

async fn enter(notebooks: &Kind<Notebook>, number: u64) -> Result<(), Failure> {
    notebooks.get((number % IDS).to_string()).enter(number).await??;
    println!("accepted {number}");
    Ok(())
}

async fn await_end(notebooks: &Kind<Notebook>, id: &str) -> Result<(), Failure> {
    let has_ended =
        async || notebooks.list().await.is_ok_and(|ids| ids.iter().all(|other| other != id));
    until(DEADLINE, has_ended).await?;
    println!("ended {id}");
    Ok(())
}
