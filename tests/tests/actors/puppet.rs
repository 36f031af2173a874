//! A scriptable actor (a puppet), and helpers that place two actors on one node or on two.

use std::fmt;

use starlings_runtime::{
    AnyPid, BoxFuture, Cx, Down, Exit, ExitReason, MonitorRef, Node, Pid, Reply, Result, actor,
};
use tokio::sync::oneshot;

use crate::bridge::Bridge;
use crate::fixture::node;

/// An action that a puppet performs with its context.
pub(crate) type Script =
    Box<dyn for<'a> FnOnce(&'a mut Cx<Puppet>) -> BoxFuture<'a, Result<()>> + Send>;

/// An action that a puppet performs while it exits.
pub(crate) type Last = Box<dyn FnOnce() + Send>;

pub(crate) fn script<F>(script: F) -> Script
where
    F: for<'a> FnOnce(&'a mut Cx<Puppet>) -> BoxFuture<'a, Result<()>> + Send + 'static,
{
    Box::new(script)
}

/// An event that a puppet received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Seen {
    Heard(u64),
    Down(MonitorRef, ExitReason),
    Exit(AnyPid, ExitReason),
}

pub(crate) struct Puppet {
    seen: Vec<Seen>,
    parked: Vec<Reply<u64>>,
    at_end: Option<Last>,
    at_drop: Option<Last>,
}

impl fmt::Debug for Puppet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Puppet").field("seen", &self.seen).finish_non_exhaustive()
    }
}

impl Drop for Puppet {
    fn drop(&mut self) {
        if let Some(last) = self.at_drop.take() {
            last();
        }
    }
}

#[actor(crate = starlings_runtime)]
impl Puppet {
    async fn init(first: Script, cx: &mut Cx<Self>) -> Result<Self> {
        first(cx).await?;
        Ok(Self { seen: Vec::new(), parked: Vec::new(), at_end: None, at_drop: None })
    }

    #[cast]
    async fn play(&mut self, script: Script, cx: &mut Cx<Self>) -> Result<()> {
        script(cx).await
    }

    #[cast]
    fn hear(&mut self, what: u64) {
        self.seen.push(Seen::Heard(what));
    }

    #[call]
    fn seen(&self) -> Vec<Seen> {
        self.seen.clone()
    }

    /// A call that nobody answers.
    #[call]
    fn park(&mut self, reply: Reply<u64>) {
        self.parked.push(reply);
    }

    /// Sets the actions to run in `terminate` and when the state is dropped.
    #[call]
    fn at_last(&mut self, at_end: Option<Last>, at_drop: Option<Last>) {
        (self.at_end, self.at_drop) = (at_end, at_drop);
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.seen.push(Seen::Down(down.monitor, down.reason));
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.seen.push(Seen::Exit(exit.pid, exit.reason));
    }

    fn terminate(&mut self, _reason: &ExitReason) {
        if let Some(last) = self.at_end.take() {
            last();
        }
    }
}

/// Spawns a puppet that does not trap exits.
pub(crate) async fn puppet(node: &Node) -> Pid<Puppet> {
    node.spawn::<Puppet>(script(|_| Box::pin(async { Ok(()) }))).await.unwrap()
}

/// A puppet that traps exits.
pub(crate) async fn trapper(node: &Node) -> Pid<Puppet> {
    let puppet = puppet(node).await;
    on(&puppet, |cx| cx.trap_exits(true)).await;
    puppet
}

/// Makes a puppet do something in a handler, and waits for the result.
pub(crate) async fn on<T: Send + 'static>(
    puppet: &Pid<Puppet>,
    act: impl FnOnce(&mut Cx<Puppet>) -> T + Send + 'static,
) -> T {
    let (sender, outcome) = oneshot::channel();
    let act = script(move |cx| {
        drop(sender.send(act(cx)));
        Box::pin(async { Ok(()) })
    });
    puppet.play(act).unwrap();
    outcome.await.unwrap()
}

/// Makes a puppet wait inside a handler until the returned sender is used or dropped, and then do something
/// before the handler returns. Returns when the puppet waits.
pub(crate) async fn busy(
    puppet: &Pid<Puppet>,
    then: impl FnOnce(&mut Cx<Puppet>) + Send + 'static,
) -> oneshot::Sender<()> {
    let (entered, has_entered) = oneshot::channel();
    let (go, gate) = oneshot::channel::<()>();
    let wait = script(move |cx| {
        Box::pin(async move {
            let _ = entered.send(());
            let _ = gate.await;
            then(cx);
            Ok(())
        })
    });
    puppet.play(wait).unwrap();
    has_entered.await.unwrap();
    go
}

/// The ways in which a test can make an actor exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExitKind {
    Normal,
    Shutdown,
    Custom,
    Error,
    Panic,
    Kill,
    Exit,
}

pub(crate) const EXIT_KINDS: [ExitKind; 7] = [
    ExitKind::Normal,
    ExitKind::Shutdown,
    ExitKind::Custom,
    ExitKind::Error,
    ExitKind::Panic,
    ExitKind::Kill,
    ExitKind::Exit,
];

impl ExitKind {
    /// Makes a puppet exit in this way, if it is alive. Returns the reason that other actors must see.
    pub(crate) fn trigger(self, node: &Node, puppet: &Pid<Puppet>) -> ExitReason {
        let fails =
            |reason| drop(puppet.play(script(|_| Box::pin(async move { Err::<(), _>(reason) }))));
        let stops = |reason: ExitReason| {
            drop(puppet.play(script(move |cx| {
                cx.stop(reason);
                Box::pin(async { Ok(()) })
            })));
        };
        let reason = match self {
            Self::Normal => ExitReason::Normal,
            Self::Shutdown => ExitReason::Shutdown,
            Self::Custom => ExitReason::custom("Moved", "elsewhere"),
            Self::Error => ExitReason::error("done for"),
            Self::Panic => ExitReason::Panic("boom".to_owned()),
            Self::Kill => ExitReason::Killed,
            Self::Exit => ExitReason::error("by hand"),
        };
        match self {
            Self::Normal | Self::Custom => stops(reason.clone()),
            Self::Error => fails(reason.clone()),
            Self::Shutdown => node.stop(puppet, reason.clone()),
            Self::Panic => puppet.play(script(|_| panic!("boom"))).unwrap(),
            Self::Kill => node.kill(puppet),
            Self::Exit => node.exit(puppet, reason.clone()),
        }
        reason
    }
}

/// Makes a local puppet exit, and waits until the exit has been reported to all.
pub(crate) async fn end(node: &Node, puppet: &Pid<Puppet>, how: ExitKind) -> ExitReason {
    let ended = node.monitor(puppet);
    let reason = how.trigger(node, puppet);
    assert_eq!(ended.await.reason, reason, "{how:?}");
    reason
}

/// The nodes of two actors: either the same node twice, or two connected nodes.
pub(crate) struct NodePair {
    pub(crate) a: Node,
    pub(crate) b: Node,
    bridge: Option<Bridge>,
}

impl NodePair {
    /// The bridge between the two nodes.
    pub(crate) fn bridge(&self) -> &Bridge {
        self.bridge.as_ref().unwrap()
    }
}

/// Places both actors on one node.
pub(crate) fn one_node() -> NodePair {
    alone(node("a@h"))
}

/// Places the actors on two connected nodes.
pub(crate) fn two_nodes() -> NodePair {
    joined(node("a@h"), node("b@h"))
}

/// Connects these two nodes.
pub(crate) fn joined(a: Node, b: Node) -> NodePair {
    let bridge = Some(Bridge::between(&a, &b));
    NodePair { a, b, bridge }
}

/// Uses this node for both actors.
pub(crate) fn alone(a: Node) -> NodePair {
    NodePair { b: a.clone(), a, bridge: None }
}

/// Returns both placements: one node, and then two nodes.
pub(crate) fn both() -> [NodePair; 2] {
    [one_node(), two_nodes()]
}

/// How many monitors watch an actor of this node.
pub(crate) fn watchers(node: &Node, pid: &impl AsRef<AnyPid>) -> u64 {
    node.actor_info(pid.as_ref()).unwrap().watchers
}

/// The actors with which an actor of this node is linked.
pub(crate) fn links(node: &Node, pid: &impl AsRef<AnyPid>) -> Vec<AnyPid> {
    node.actor_info(pid.as_ref()).unwrap().links
}
