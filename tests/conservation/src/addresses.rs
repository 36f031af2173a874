//! The kinds of address, and how the worker is started behind each.

use starlings::groups::Pick;
use starlings::prelude::*;
use starlings::supervision::{Backoff, Shutdown};
use starlings_fixtures::{DEADLINE, ms, secs, supervise};

use crate::case::{Case, Nodes};
use crate::events::Event;
use crate::interface::Interface;
use crate::keys;
use crate::worker::Worker;

/// The worker's name, child id, kind and key.
pub(crate) const NAME: &str = "worker";

/// How the senders reach the worker.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Address {
    /// A pid.
    Pid,
    /// A name on the worker's node.
    LocalName,
    /// The `Ref` of a supervisor's child.
    Child,
    /// A child whose supervisor is on another node.
    PlacedChild,
    /// The `Ref` of an actor's own child.
    OwnedChild,
    /// The name of a singleton.
    ClusterName,
    /// A keyed actor.
    Key,
    /// A `Ref` that is made from a pid.
    RefToPid,
    /// A process group with one member. In a move, a second joins and the first drains.
    Group,
}

/// A worker that has been started on the home node.
pub(crate) struct Deployment {
    /// One for each node that can use the address.
    pub(crate) routes: Vec<Route>,
    pub(crate) supervisor: Option<Pid<Supervisor>>,
}

#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) from: Node,
    pub(crate) to: Target,
}

#[derive(Clone)]
pub(crate) enum Target {
    Pid(Pid<Worker>),
    Ref(Ref<Worker>),
    Interface(Interface),
}

/// Evaluates an expression with the pid or the `Ref` of a [`Target`], whose methods have the same names.
macro_rules! through {
    ($target:expr, |$worker:ident| $body:expr) => {
        match $target {
            $crate::addresses::Target::Pid($worker) => $body,
            $crate::addresses::Target::Ref($worker) => $body,
            $crate::addresses::Target::Interface($worker) => $body,
        }
    };
}
pub(crate) use through;

impl Address {
    /// Every kind of address.
    pub const ALL: &[Self] = &[
        Self::Pid,
        Self::LocalName,
        Self::Child,
        Self::PlacedChild,
        Self::OwnedChild,
        Self::ClusterName,
        Self::Key,
        Self::RefToPid,
        Self::Group,
    ];

    /// The addresses that need no optional part.
    pub const CORE: &[Self] = &[
        Self::Pid,
        Self::LocalName,
        Self::Child,
        Self::PlacedChild,
        Self::OwnedChild,
        Self::ClusterName,
        Self::RefToPid,
        Self::Group,
    ];

    pub(crate) fn node_names(self) -> &'static [&'static str] {
        match self {
            Self::Pid
            | Self::RefToPid
            | Self::Group
            | Self::LocalName
            | Self::Child
            | Self::OwnedChild => &["home", "other"],
            Self::ClusterName | Self::Key | Self::PlacedChild => &["home", "other", "third"],
        }
    }

    /// Whether the address ends with its first instance.
    pub fn is_fixed(self) -> bool {
        matches!(self, Self::Pid | Self::RefToPid)
    }

    /// Whether an instance passes its mailbox on to the next one, which may run on another node.
    pub fn passes_mailbox_on(self) -> bool {
        matches!(self, Self::ClusterName | Self::Key)
    }
}

impl Route {
    /// The same address as an interface. Its messages stay in order with those of this route.
    pub(crate) fn converted(&self) -> Interface {
        match &self.to {
            Target::Pid(pid) => Interface(Ref::to(pid)),
            Target::Ref(worker) => Interface(Ref::to(worker)),
            Target::Interface(interface) => interface.clone(),
        }
    }

    /// The route of a node that has received the interface in a message, and does not know the actor's type.
    pub(crate) fn received(&self) -> Self {
        let interface = self.converted().0.bind(&self.from);
        Self { from: self.from.clone(), to: Target::Interface(Interface(interface)) }
    }
}

impl Deployment {
    pub(crate) async fn start(case: Case, nodes: &Nodes) -> Self {
        let home = nodes.home();
        let child = with_options(case, spec::<Worker>(()));
        let route = |from: &Node, to| Route { from: from.clone(), to: Target::Ref(to) };
        let everywhere = |to: Ref<Worker>| -> Vec<Route> {
            nodes.0.iter().map(|from| route(from, to.bind(from))).collect()
        };
        match case.address {
            Address::Pid => {
                let pid = home.spawn::<Worker>(()).timeout(DEADLINE).await.unwrap();
                let route = |from: &Node| Route {
                    from: from.clone(),
                    to: Target::Pid(from.pid(pid.any())),
                };
                Self { routes: nodes.0.iter().map(route).collect(), supervisor: None }
            }
            Address::RefToPid => {
                let owner =
                    home.spawn::<Worker>(()).timeout(DEADLINE).stop_on_drop().await.unwrap();
                let pid = nodes.other().pid::<Worker>(owner.pid().await.unwrap().any());
                let routes = vec![route(home, owner), route(nodes.other(), Ref::to(pid))];
                Self { routes, supervisor: None }
            }
            Address::Group => {
                let routes = nodes
                    .0
                    .iter()
                    .map(|from| route(from, from.groups().get(NAME, Pick::LeastBusy)));
                Self::supervised(case, home, movable(case), routes.collect()).await
            }
            Address::LocalName => {
                let routes = nodes
                    .0
                    .iter()
                    .map(|from| route(from, from.on(home.name()).get(NAME)))
                    .collect();
                Self::supervised(case, home, child.name(NAME), routes).await
            }
            Address::Child => {
                let (child, worker) = child.with_ref(home);
                Self::supervised(case, home, child, everywhere(worker)).await
            }
            Address::PlacedChild => {
                let other = nodes.other();
                let child = spec_on::<Worker>(Placement::FirstOf(vec![home.name().clone()]), ());
                let (child, worker) = with_options(case, child).with_ref(other);
                Self::supervised(case, other, child, everywhere(worker)).await
            }
            Address::OwnedChild => {
                let owner = home.spawn::<Owner>(case).timeout(DEADLINE).await.unwrap();
                let worker = owner.worker().timeout(DEADLINE).await.unwrap();
                Self { routes: everywhere(worker), supervisor: None }
            }
            Address::ClusterName => {
                let routes = nodes.0.iter().map(|from| route(from, from.names().get(NAME)));
                Self::supervised(case, home, movable(case), routes.collect()).await
            }
            Address::Key => {
                let routes = nodes.0.iter().map(|from| route(from, keys::address(from)));
                Self::supervised(case, home, movable(case), routes.collect()).await
            }
        }
    }

    /// Returns the pid of the current instance.
    pub(crate) async fn instance(&self) -> Pid<Worker> {
        match &self.routes[0].to {
            Target::Pid(pid) => pid.clone(),
            Target::Ref(worker) => worker.pid().await.unwrap(),
            Target::Interface(_) => unreachable!("only senders convert their routes"),
        }
    }

    async fn supervised(case: Case, node: &Node, child: ChildSpec, routes: Vec<Route>) -> Self {
        let mut supervisor = Supervisor::one_for_one().child(child);
        if case.event == Event::GivingUp {
            supervisor = supervisor.intensity(5, DEADLINE);
        }
        Self { routes, supervisor: Some(supervisor.start(node).await.unwrap()) }
    }
}

/// Lets a further node run the singleton, the key or a member.
pub(crate) async fn add_standby(case: Case, node: &Node) {
    supervise(node, movable(case)).await;
}

fn movable(case: Case) -> ChildSpec {
    if case.address == Address::Key {
        keys::host(case.clock.step_limit())
    } else if case.address == Address::Group {
        with_options(case, spec::<Worker>(())).group(NAME)
    } else {
        with_options(case, spec::<Worker>(())).cluster_name(NAME)
    }
}

fn with_options(case: Case, child: ChildSpec) -> ChildSpec {
    let limit = case.clock.step_limit();
    child
        .id(NAME)
        .backoff(Backoff::new(ms(5), secs(4)))
        .start_timeout(limit)
        .shutdown(Shutdown::After(limit))
}

struct Owner(Ref<Worker>);

#[actor]
impl Owner {
    async fn init(case: Case, cx: &mut Cx<Self>) -> Self {
        Self(cx.child::<Worker>((), |child| with_options(case, child)).await.unwrap())
    }

    #[call]
    fn worker(&self) -> Ref<Worker> {
        self.0.clone()
    }
}
