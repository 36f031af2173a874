//! The faults, and what an operator does. Several can be in effect at once.
//!
//! The operator keeps to the manual: a voter loses its rows only while all others have theirs.

use std::time::Duration;

use starlings::prelude::*;
use starlings_testing::{DatabaseFault, World};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::company::Company;
use crate::jobs::Defect;
use crate::plan::NODES_MAX;
use crate::{Fallible, RECOVERY, deliveries};

/// A graceful shutdown that takes longer is stuck.
const SHUTDOWN_MAX: Duration = Duration::from_secs(120);

pub(crate) struct Faults {
    world: World,
    company: Company,
    /// The tasks that resume or restart a node.
    recoveries: Vec<JoinHandle<Fallible<()>>>,
    /// The nodes that were ever started.
    started: usize,
    /// Whether this run has only operations that should lose nothing.
    is_gentle: bool,
    count: usize,
}

impl Faults {
    pub(crate) fn new(world: World, company: Company) -> Self {
        let is_gentle = world.random(0..6) == 0;
        company.history.records().has_losses = !is_gentle;
        company.history.records().locks.are_in_database = company.plan.has_database;
        Self {
            started: company.plan.nodes,
            world,
            company,
            recoveries: Vec::new(),
            is_gentle,
            count: 0,
        }
    }

    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    pub(crate) async fn inject_for(&mut self, duration: Duration) -> Fallible<()> {
        let end = self.world.elapsed() + duration;
        while self.world.elapsed() < end {
            sleep(self.up_to(8)).await;
            let mut nodes = self.world.nodes();
            if !nodes.is_empty() {
                let node = nodes.remove(self.world.random(0..nodes.len()));
                self.count += 1;
                self.inject(node, &nodes).await?;
            }
        }
        Ok(())
    }

    async fn inject(&mut self, node: Node, others: &[Node]) -> Fallible<()> {
        let kinds = if self.company.plan.has_database { 26 } else { 22 };
        match self.world.random(if self.is_gentle { 0..4 } else { 0..kinds }) {
            0 => self.rolling_restart().await?,
            1 => self.scale_out().await?,
            2 => self.scale_in(&node).await?,
            3 => self.evacuate(node),
            4 => self.replace_disk(node.name()).await?,
            5..7 => self.crash(node).await?,
            7..9 => self.pause(node),
            9 => self.world.slow_disk(&node, Duration::ZERO..=self.up_to(3)),
            10..12 => self.world.heal(),
            19 => self.add_misconfigured_node(node.name()).await?,
            20 => self.damage_worker(&node, Defect::Broken),
            21 => self.damage_worker(&node, Defect::Blocked),
            22 => self.world.restart_database(),
            23.. => self.break_database(&node, others),
            _ if others.is_empty() => {}
            12 => self.flap(node.name()).await?,
            13 => self.rolling_restart().await?,
            _ => self.break_network(&node, others),
        }
        Ok(())
    }

    fn damage_worker(&self, node: &Node, defect: Defect) {
        self.world.note(format_args!("the worker on {} is {defect:?}", node.name()));
        let end = Instant::now() + self.up_to(20);
        self.company.history.records().jobs.defects.insert(node.name().clone(), (defect, end));
    }

    fn break_network(&self, node: &Node, others: &[Node]) {
        let other = &others[self.world.random(0..others.len())];
        match self.world.random(0..6) {
            0 => self.world.one_way(node, other),
            1 => self.world.delay(node, other, Duration::ZERO..=self.up_to(2)),
            2 => self.world.reset(node, other),
            3 => self.world.partition(&[node], &[other]),
            _ => {
                let (with, against) =
                    others.split_at(self.world.random(0..others.len().div_ceil(2)));
                self.world.partition(
                    &Vec::from_iter(with.iter().chain([node])),
                    &Vec::from_iter(against),
                );
            }
        }
    }

    fn break_database(&self, node: &Node, others: &[Node]) {
        use DatabaseFault::{LateRequests, LostAnswers, Unreachable};
        let fault = [Unreachable, LostAnswers, LateRequests][self.world.random(0..3_usize)];
        let others = if self.world.random(0..3) == 0 { others } else { &[] };
        self.world.break_database(&Vec::from_iter(others.iter().chain([node])), fault);
    }

    /// Runs a node with another store, or none, for a while. The cluster is whole, since a node that sees no other cannot
    /// know that its store is the wrong one.
    async fn add_misconfigured_node(&mut self, running: &NodeId) -> Fallible<()> {
        self.make_whole(running).await?;
        let has_none = self.company.plan.has_database && self.world.random(0..2) == 0;
        self.world.note(if has_none {
            "a node without a store"
        } else {
            "a node with another store"
        });
        let store = (!has_none).then(|| self.world.new_database());
        let node = self.company.start_misconfigured(&self.world, store).await?;
        sleep(Duration::from_secs(5) + self.up_to(15)).await;
        self.shut_down(&node).await
    }

    /// Several outages of one node in a row, each soon after it has recovered. It can still send when an outage begins.
    async fn flap(&mut self, name: &NodeId) -> Fallible<()> {
        for _ in 0..self.world.random(2..=5) {
            let node = self.make_whole(name).await?;
            sleep(self.up_to(1) / 4).await;
            let others = self.world.nodes().into_iter().filter(|other| other.name() != name);
            others.for_each(|other| self.world.one_way(&other, &node));
            sleep(Duration::from_secs(5) + self.up_to(20)).await;
        }
        Ok(())
    }

    fn pause(&mut self, node: Node) {
        let (world, time) = (self.world.clone(), self.up_to(20));
        world.pause(&node);
        self.company.history.records().locks.paused.insert(node.name().clone());
        self.recoveries.push(self.world.spawn(async move {
            sleep(time).await;
            world.resume(&node);
            Ok(())
        }));
    }

    /// Empties a node of keyed actors for a while.
    fn evacuate(&self, node: Node) {
        self.world.note(format_args!("evacuate {}", node.name()));
        let time = self.up_to(10);
        node.clone().task(async move {
            let _ = timeout(time, node.evacuate_keys()).await;
            sleep(time).await;
            node.resume_keys();
        });
    }

    async fn crash(&mut self, mut node: Node) -> Fallible<()> {
        if !self.company.plan.has_files && self.company.is_voter(&node) {
            node = self.make_whole(node.name()).await?;
            self.world.crash(&node);
            self.note_crashed(&node);
            sleep(self.up_to(15)).await;
            self.world.restart(&node).await?;
            return self.make_whole(node.name()).await.map(drop);
        }
        let is_during_write = self.world.random(0..3) == 0;
        if !is_during_write
            || timeout(self.up_to(2), self.world.crash_during_write(&node)).await.is_err()
        {
            self.world.crash(&node);
        }
        self.note_crashed(&node);
        let (world, time) = (self.world.clone(), self.up_to(15));
        self.recoveries.push(self.world.spawn(async move {
            sleep(time).await;
            restart_until_it_starts(&world, &node).await
        }));
        Ok(())
    }

    fn note_crashed(&self, node: &Node) {
        self.company.history.records().locks.crashed.insert(node.instance().clone());
        deliveries::read_losses(node, &self.company.history);
    }

    async fn replace_disk(&mut self, name: &NodeId) -> Fallible<()> {
        if self.company.plan.voters < 3 {
            return Ok(());
        }
        let node = self.make_whole(name).await?;
        self.world.crash(&node);
        self.note_crashed(&node);
        self.world.wipe_disk(&node);
        self.company.history.records().cached.was_wiped = true;
        restart_until_it_starts(&self.world, &node).await?;
        self.make_whole(name).await.map(drop)
    }

    /// Restarts each node as soon as the one before it is ready, as Kubernetes does.
    async fn rolling_restart(&mut self) -> Fallible<()> {
        let first = self.world.nodes().remove(0);
        self.make_whole(first.name()).await?;
        let nodes = self.world.nodes();
        let connects_late = !self.is_gentle && nodes.len() > 1 && self.world.random(0..2) == 0;
        for node in &nodes {
            self.shut_down(node).await?;
            sleep(self.up_to(2)).await;
            if connects_late {
                self.cut_off_briefly(node, &nodes);
            }
            restart_until_it_starts(&self.world, node).await?;
        }
        Ok(())
    }

    /// For less than the 20 s that the next voter waits before it leaves anyway.
    fn cut_off_briefly(&mut self, node: &Node, all: &[Node]) {
        let others = Vec::from_iter(all.iter().filter(|other| other.name() != node.name()));
        self.world.partition(&[node], &others);
        let (world, time) = (self.world.clone(), self.up_to(12));
        self.recoveries.push(self.world.spawn(async move {
            sleep(time).await;
            world.heal();
            Ok(())
        }));
    }

    async fn scale_out(&mut self) -> Fallible<()> {
        if self.started < NODES_MAX {
            self.repair().await?;
            self.started += 1;
            self.company.start(&self.world, self.started - 1..self.started).await?;
        }
        Ok(())
    }

    async fn scale_in(&mut self, node: &Node) -> Fallible<()> {
        if !self.company.is_voter(node) {
            // A node that is cut off could not pass on its cache's writes.
            let node = self.make_whole(node.name()).await?;
            self.shut_down(&node).await?;
        }
        Ok(())
    }

    async fn shut_down(&self, node: &Node) -> Fallible<()> {
        self.world.note(format_args!("shut down {}", node.name()));
        self.company.history.records().deliveries.leaving.insert(node.instance().clone());
        timeout(SHUTDOWN_MAX, node.shutdown())
            .await
            .map_err(|_| format!("the shutdown of {} is stuck", node.name()))?;
        crate::losses::check(node, &self.company.history);
        deliveries::read_losses(node, &self.company.history);
        Ok(())
    }

    /// Heals the network, and waits until all nodes that were paused or crashed run again.
    pub(crate) async fn repair(&mut self) -> Fallible<()> {
        self.world.heal();
        for recovery in self.recoveries.drain(..) {
            timeout(2 * RECOVERY, recovery).await.map_err(|_| "a restart is stuck")???;
        }
        Ok(())
    }

    /// Repairs the cluster, waits until all voters have the rows, and returns the running node with this name.
    async fn make_whole(&mut self, name: &NodeId) -> Fallible<Node> {
        self.repair().await?;
        let nodes = self.world.nodes();
        for node in &nodes {
            let whole = timeout(RECOVERY, node.tables().all_voters_ready()).await;
            whole.map_err(|_| {
                format!("the voters do not recover: {:?}", node.tables().voters())
            })??;
        }
        Ok(nodes
            .into_iter()
            .find(|node| node.name() == name)
            .ok_or("a node has stopped by itself")?)
    }

    /// Stops all nodes at once, gracefully or not, and starts them again if they have files.
    pub(crate) async fn restart_all(&mut self) -> Fallible<()> {
        let nodes = self.world.nodes();
        if self.company.plan.has_files && self.world.random(0..2) == 0 {
            nodes.iter().for_each(|node| self.world.power_off(node));
        } else {
            self.world.note("shut down all nodes");
            let shutdowns = nodes
                .iter()
                .cloned()
                .map(|node| self.world.spawn(async move { node.shutdown().await }));
            for shutdown in Vec::from_iter(shutdowns) {
                timeout(SHUTDOWN_MAX, shutdown)
                    .await
                    .map_err(|_| "the shutdown of all nodes is stuck")??;
            }
        }
        if self.company.plan.has_files {
            for node in nodes {
                let world = self.world.clone();
                self.recoveries.push(
                    self.world.spawn(async move { restart_until_it_starts(&world, &node).await }),
                );
            }
            self.repair().await?;
            sleep(RECOVERY / 2).await;
        }
        Ok(())
    }

    fn up_to(&self, seconds: u64) -> Duration {
        Duration::from_millis(self.world.random(0..=seconds * 1000))
    }
}

/// Like a service manager. The program does not start without a quorum, since its singleton loads its state in `init`.
async fn restart_until_it_starts(world: &World, node: &Node) -> Fallible<()> {
    loop {
        match world.restart(node).await {
            Ok(_) => return Ok(()),
            Err(error) if error.is::<SpawnError>() => {
                world.note(format_args!("{} did not start: {error}", node.name()));
            }
            Err(error) => return Err(error),
        }
        sleep(Duration::from_secs(1)).await;
    }
}
