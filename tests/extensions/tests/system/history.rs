//! What the clients asked and were told. It lives outside of the cluster, so no fault touches it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use starlings::Node;
use starlings::nodes::NodeInstance;

use crate::{Fallible, accounts, cached, counters, deliveries, jobs, locks, losses, topics};

/// Requests are numbered from 0.
pub(crate) type RequestId = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Answer {
    /// The request is still in progress, or its client has crashed.
    None,
    Done,
    NotDone,
    /// The error said that the request may have been carried out.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Deposit(accounts::Book),
    Credit(accounts::Book),
    Read(accounts::Book),
    Transfer { from: u32, to: u32 },
    Pay { from: u32, to: u32 },
    Count(counters::Counter),
    Audit,
    Lock,
    CachePut,
    Work,
    Job,
    Burst,
    Publish,
    Remind(u32),
}

#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) action: Action,
    pub(crate) client: NodeInstance,
    pub(crate) answer: Answer,
}

#[derive(Debug, Default)]
pub(crate) struct Records {
    pub(crate) requests: Vec<Request>,
    pub(crate) accounts: accounts::Records,
    pub(crate) jobs: jobs::Records,
    pub(crate) locks: locks::Records,
    pub(crate) losses: losses::Records,
    pub(crate) deliveries: deliveries::Records,
    pub(crate) counters: counters::Records,
    pub(crate) cached: cached::Records,
    pub(crate) topics: topics::Records,
    /// Whether a fault may have cost a node or a session.
    pub(crate) has_losses: bool,
    /// The terms that leaders have begun.
    pub(crate) terms: BTreeSet<u64>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct History(Arc<Mutex<Records>>);

impl History {
    pub(crate) fn records(&self) -> MutexGuard<'_, Records> {
        self.0.lock()
    }

    pub(crate) fn begin(&self, client: &Node, action: Action) -> RequestId {
        let requests = &mut self.records().requests;
        requests.push(Request { action, client: client.instance().clone(), answer: Answer::None });
        requests.len() - 1
    }

    /// Checks that the requests that were done are among those that took effect, and that those that were not done are not.
    pub(crate) fn check_effects(
        &self,
        is_wanted: impl Fn(Action) -> bool,
        effective: &BTreeSet<RequestId>,
    ) -> Fallible<()> {
        for (id, request) in
            self.records().requests.iter().enumerate().filter(|(_, it)| is_wanted(it.action))
        {
            match (request.answer, effective.contains(&id)) {
                (Answer::Done, false) => {
                    return Err(
                        format!("request {id} was acknowledged, and is lost: {request:?}").into()
                    );
                }
                (Answer::NotDone, true) => {
                    return Err(
                        format!("request {id} was denied, and took effect: {request:?}").into()
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that each request has an answer, unless its client's process has ended.
    pub(crate) fn check_none_stuck(&self, nodes: &[Node]) -> Fallible<()> {
        let is_alive =
            |request: &Request| nodes.iter().any(|node| *node.instance() == request.client);
        match self.records().requests.iter().find(|it| it.answer == Answer::None && is_alive(it)) {
            Some(request) => Err(format!("a request is stuck: {request:?}").into()),
            None => Ok(()),
        }
    }

    pub(crate) fn summary(&self) -> String {
        let records = self.records();
        let mut counts = BTreeMap::<_, usize>::new();
        for request in &records.requests {
            *counts.entry(request.answer).or_default() += 1;
        }
        format!("{} requests {counts:?}", records.requests.len())
    }
}
