//! The course of one case: the pipeline is started, loaded and stopped.

use starlings::prelude::*;
use starlings::supervision::{Shutdown, SupervisorSpec};
use starlings::{Backoff, until};
use starlings_conservation::{Address, BEYOND_EXPIRY, Nodes, Step, within};
use starlings_fixtures::{DEADLINE, secs, supervise};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::bystander;
use super::case::{Case, IDLE_TIME, LAST_STAGE, Load, Stop};
use super::stage::{Item, KIND, Owner, OwnerMethods as _, Shared, Stage, StageMethods as _};
use super::verdict::{Verdict, is_settled};

struct Pipeline<'a> {
    case: Case,
    nodes: &'a Nodes,
    shared: &'a Shared,
}

/// Runs a case, and returns the complaints about it.
pub(super) async fn run(nodes: &Nodes, shared: &Shared) -> Result<(), String> {
    let case = shared.case;
    let outcome = Pipeline { case, nodes, shared }.perform().await;
    let complaints = outcome.unwrap_or_else(|complaint| vec![complaint]);
    if complaints.is_empty() {
        return Ok(());
    }
    Err(format!("{case:?}\n  {}", complaints.join("\n  ")))
}

impl Pipeline<'_> {
    async fn perform(&self) -> Step<Vec<String>> {
        let Self { case, nodes, shared } = *self;
        let top = self.start().await;
        self.ping_all(nodes.home()).await?;
        if case.has_successors() {
            // A node that does not know of the stages yet would start them too.
            self.ping_all(nodes.other()).await?;
            self.add_standbys().await;
        }

        if case.has_idle_streams || case.load == Load::EndlessStreams {
            self.subscribe().await;
        }
        let mut traffic = None;
        if case.has_bystander {
            traffic = Some(bystander::begin_traffic(nodes.other(), shared).await);
        }
        let request = self.begin_request().await;
        self.send_items().await;

        let began = Instant::now();
        within("the stop ends", self.stop(&top)).await?;
        let ended = Instant::now();
        shared.ledger.lock().is_loaded = false;
        if let Some(traffic) = traffic {
            traffic.abort();
        }

        let mut complaints = Vec::new();
        if let Some(request) = request {
            complaints.extend(request.await.unwrap().err());
        }
        if case.has_successors() {
            complaints.extend(self.ping_all(nodes.other()).await.err());
        }
        while !is_settled(nodes, shared) && ended.elapsed() < BEYOND_EXPIRY {
            sleep(case.step_time() * 5).await;
        }

        let ledger = &shared.ledger.lock();
        complaints.extend(Verdict { case, nodes, ledger, began, ended }.complaints());
        Ok(complaints)
    }

    /// Starts the stages, and returns the owner or supervisor at the top of them.
    async fn start(&self) -> AnyPid {
        let Self { case, shared, .. } = *self;
        let home = self.nodes.home();
        if case.address == Address::Pid && case.stop.is_of_node() {
            if case.has_bystander {
                self.start_tree(Vec::new()).await;
            }
            for stage in self.start_order() {
                home.spawn::<Stage>(stage).timeout(DEADLINE).await.unwrap();
            }
            return shared.pid(home, 0).any().clone();
        }

        let mut children = self.children();
        if !case.has_owner() {
            return self.start_tree(children).await;
        }

        if case.address == Address::Child {
            children = vec![tree(children).into_child(KIND)];
        }
        shared.wiring.lock().owned = children;
        if matches!(case.stop, Stop::Owner | Stop::CrashOfOwner) {
            home.spawn::<Owner>(()).timeout(DEADLINE).await.unwrap().any().clone()
        } else if matches!(case.stop, Stop::IdleOwner | Stop::PassivationOfOwner) {
            let idle = if case.stop == Stop::IdleOwner { IDLE_TIME } else { DEADLINE };
            supervise(home, Keyed::<Owner>::by(|_| ()).shards(1).idle(idle).into_child("owners"))
                .await;
            home.keyed::<Owner>("owners").get("owner").pid().await.unwrap().any().clone()
        } else {
            self.start_tree(vec![spec::<Owner>(())]).await
        }
    }

    async fn start_tree(&self, mut children: Vec<ChildSpec>) -> AnyPid {
        if self.case.has_bystander {
            children.insert(0, bystander::child(self.shared));
        }
        tree(children).start(self.nodes.home()).await.unwrap().any().clone()
    }

    fn start_order(&self) -> Vec<usize> {
        let mut order = vec![0, 1, LAST_STAGE];
        order.rotate_left(self.case.first_to_start);
        order
    }

    fn children(&self) -> Vec<ChildSpec> {
        if self.case.address == Address::Key {
            // A single shard is never rebalanced, so only the stop moves the keys.
            let keyed = Keyed::<Stage>::by(|key| key.parse().unwrap()).shards(1);
            return vec![keyed.shutdown(self.case.shutdown_time()).into_child(KIND)];
        }
        self.start_order().into_iter().map(|stage| self.child(stage)).collect()
    }

    fn child(&self, stage: usize) -> ChildSpec {
        let child = if self.case.address == Address::PlacedChild && stage == LAST_STAGE {
            spec_on::<Stage>(Placement::FirstOf(vec![self.nodes.other().name().clone()]), stage)
        } else {
            spec::<Stage>(stage)
        };
        let name = stage.to_string();
        let mut child = child.id(name.clone()).shutdown(Shutdown::After(self.case.shutdown_time()));
        if self.case.crashes(stage) {
            child = child.backoff(Backoff::new(secs(3), secs(3)));
        }

        match self.case.address {
            Address::Pid | Address::RefToPid | Address::Key => child,
            Address::Group => child.group(name),
            Address::LocalName => child.name(name),
            Address::ClusterName => child.cluster_name(name),
            Address::Child | Address::PlacedChild | Address::OwnedChild => {
                let (child, reference) = child.with_ref(self.nodes.home());
                self.shared.wiring.lock().children.insert(stage, reference);
                child
            }
        }
    }

    async fn add_standbys(&self) {
        tree(self.children()).start(self.nodes.other()).await.unwrap();
        let home = self.nodes.home();
        let are_known = async || {
            if self.case.address == Address::Key {
                home.kind_stats(KIND).await.len() == 2
            } else {
                let names = home.names().standbys();
                names.iter().filter(|standbys| !standbys.next.is_empty()).count() > LAST_STAGE
            }
        };
        until(DEADLINE, are_known).await.unwrap();
    }

    async fn ping_all(&self, from: &Node) -> Step {
        for stage in self.start_order() {
            self.shared.ping(from, stage).await?;
        }
        Ok(())
    }

    /// The node of the subscribers and of the request.
    fn client(&self) -> &Node {
        self.nodes.0.last().unwrap()
    }

    async fn subscribe(&self) {
        for stage in self.start_order() {
            let stage = self.shared.pid(self.client(), stage);
            let mut items = stage.subscribe().timeout(DEADLINE).await.unwrap();
            tokio::spawn(async move { while items.next().await.is_some() {} });
            stage.ping().timeout(DEADLINE).await.unwrap();
        }
    }

    async fn begin_request(&self) -> Option<JoinHandle<Step>> {
        if !self.case.has_request || !self.case.drains() {
            return None;
        }

        let is_remote =
            self.case.address == Address::PlacedChild && self.case.stop == Stop::IdleOwner;
        let stage = self.shared.pid(self.client(), if is_remote { LAST_STAGE } else { 0 });
        let reply = stage.request().timeout(DEADLINE).send();
        stage.ping().timeout(DEADLINE).await.unwrap();
        Some(tokio::spawn(async move {
            reply.await.map_err(|error| format!("the request failed: {error}"))?
        }))
    }

    async fn send_items(&self) {
        self.shared.ledger.lock().is_loaded = true;
        if self.case.crashes(LAST_STAGE) {
            self.shared.pid(self.client(), LAST_STAGE).fail().unwrap();
        }
        if self.case.load != Load::None {
            let (count, steps_left) = if self.case.stop == Stop::Actor { (20, 1) } else { (3, 12) };
            for _ in 0..count {
                self.shared.send(self.nodes.home(), 0, Item::Work { steps_left });
            }
        }
        if !self.case.head_start.is_zero() {
            sleep(self.case.head_start).await;
        }
    }

    async fn stop(&self, top: &AnyPid) {
        let (home, deadline) = (self.nodes.home(), self.case.deadline());
        match self.case.stop {
            Stop::Actor => {
                home.drain(&self.shared.pid(home, 0), deadline).await;
                return;
            }
            Stop::NodeWithoutDrain | Stop::Node | Stop::Service => {
                home.shutdown_within(deadline).await;
                return;
            }
            Stop::Owner => drop(home.drain(top, DEADLINE).await),
            Stop::CrashOfOwner => home.pid::<Owner>(top).crash().unwrap(),
            Stop::IdleOwner => {}
            Stop::PassivationOfOwner => home.pid::<Owner>(top).passivate().unwrap(),
            Stop::SupervisorOfOwner | Stop::Supervisor => home.stop(top, ExitReason::Shutdown),
        }
        home.monitor(top).await;
    }
}

fn tree(children: Vec<ChildSpec>) -> SupervisorSpec {
    children.into_iter().fold(Supervisor::one_for_one(), SupervisorSpec::child)
}
