//! The actor that receives the messages, and the switches through which an event controls it.

use std::sync::Arc;

use parking_lot::Mutex;
use starlings::NodeBuilder;
use starlings::actors::{Items, SendItemError};
use starlings::prelude::*;
use starlings_fixtures::ms;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::interface::Work;
use crate::ledger::Ledger;

/// The number of items in a stream.
pub(crate) const STREAM_LEN: usize = 3;

/// What the test shares with the worker's instances on all nodes.
#[derive(Clone, Default)]
pub(crate) struct Shared {
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    /// While this is set, no handler returns.
    pub(crate) is_held: watch::Sender<bool>,
    pub(crate) start: watch::Sender<Start>,
    pub(crate) planned_exit: Arc<Mutex<Option<PlannedExit>>>,
}

/// What `init` does.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Start {
    #[default]
    Succeeds,
    Fails,
    Hangs,
}

pub(crate) struct PlannedExit {
    /// The number of handled messages at which the worker exits.
    pub(crate) at_count: usize,
    pub(crate) by: ExitBy,
}

pub(crate) enum ExitBy {
    Panic,
    Passivation,
}

pub(crate) struct Worker {
    shared: Shared,
    instance: usize,
}

impl Shared {
    /// Lets a node run the worker.
    pub(crate) fn configure(&self, builder: NodeBuilder) -> NodeBuilder {
        builder.provide(self.clone()).spawnable::<Worker>()
    }
}

// The senders' rounds cannot fill this capacity, so only a `Pressure` excuses a refusal by the mailbox.
#[actor(name = "conservation.worker", capacity = 512, implements(Work))]
impl Worker {
    async fn init(#[local] shared: Shared, cx: &mut Cx<Self>) -> Result<Self, &'static str> {
        // Messages can arrive during a start that takes time.
        sleep(ms(2)).await;
        let start = *shared.start.borrow();
        if start != Start::Succeeds {
            shared.ledger.lock().bad_starts += 1;
        }
        if start == Start::Fails {
            return Err("the database is down");
        }
        shared.start.subscribe().wait_for(|start| *start != Start::Hangs).await.unwrap();

        let mut ledger = shared.ledger.lock();
        ledger.instances.push(cx.node().name().clone());
        Ok(Self { shared: shared.clone(), instance: ledger.instances.len() - 1 })
    }

    #[cast]
    pub(crate) async fn note(&self, id: usize, _padding: String, cx: &mut Cx<Self>) {
        self.work(id, cx).await;
    }

    #[call]
    pub(crate) async fn echo(&self, id: usize, _padding: String, cx: &mut Cx<Self>) -> usize {
        self.work(id, cx).await;
        id
    }

    #[call(stream)]
    pub(crate) async fn count_from(
        &self,
        id: usize,
        _padding: String,
        out: &Items<usize>,
        cx: &mut Cx<Self>,
    ) -> Result<(), SendItemError> {
        self.work(id, cx).await;
        for item in id..id + STREAM_LEN {
            out.send(item).await?;
        }
        Ok(())
    }

    /// The only message that the ledger does not record.
    #[call]
    fn ping(&self) {}

    async fn work(&self, id: usize, cx: &mut Cx<Self>) {
        let count = {
            let mut ledger = self.shared.ledger.lock();
            ledger.entries[id].handled_by.push(self.instance);
            ledger.handled.push(id);
            ledger.handled.len()
        };

        if *self.shared.is_held.borrow() {
            self.shared.is_held.subscribe().wait_for(|is_held| !is_held).await.unwrap();
        }
        // A backlog must take time, or no event could happen in the middle of it.
        if count.is_multiple_of(8) {
            sleep(ms(1)).await;
        }

        let exit = self.shared.planned_exit.lock().take_if(|exit| exit.at_count <= count);
        match exit.map(|exit| exit.by) {
            None => {}
            Some(ExitBy::Passivation) => cx.passivate(),
            Some(ExitBy::Panic) => {
                self.shared.ledger.lock().crashed_on = Some(id);
                // Unlike `panic!`, this prints nothing.
                std::panic::resume_unwind(Box::new("a planned crash"));
            }
        }
    }
}
