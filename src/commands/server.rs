//! The actor that shells talk to. Its methods are frozen, since their schemas are part of their keys.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings_runtime::{
    AnyPid, CallError, Cx, Node, NodeId, Origin, Plain, RegisterError, Reply, actor,
};
use tokio::sync::Semaphore;

use super::{Answer, Commands};

/// Its local name.
pub const COMMANDS: &str = "starlings.commands";

/// Commands and calls that run at once; further ones get `Overloaded`. Count. People type them.
const RUNNING_MAX: usize = 64;

/// Runs the commands of a program for shells.
#[derive(Debug)]
pub struct CommandServer {
    commands: Arc<Commands>,
    room: Arc<Semaphore>,
}

/// What a node offers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    /// The name of each command, its arguments, and what it does.
    pub commands: Vec<(String, String, String)>,
    /// The name of each type, and those of its methods.
    pub types: Vec<(String, Vec<String>)>,
}

/// A message as somebody has typed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Typed {
    /// The receiver.
    pub pid: AnyPid,
    /// The name of the method.
    pub method: String,
    /// Each is JSON, or a text without its quotes.
    pub args: Vec<String>,
    /// Whether the method is meant to be a call.
    pub is_call: bool,
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// For scripts.
    pub kind: String,
    /// For people.
    pub message: String,
}

impl Refusal {
    pub(super) fn new(kind: &str, message: impl ToString) -> Self {
        Self { kind: kind.to_owned(), message: message.to_string() }
    }
}

#[actor(name = "starlings.commands", spawnable = false, crate = starlings_runtime)]
impl CommandServer {
    fn init(commands: Arc<Commands>, cx: &mut Cx<Self>) -> Result<Self, RegisterError> {
        cx.node().register(COMMANDS, &cx.pid())?;
        Ok(Self { commands, room: Arc::new(Semaphore::new(RUNNING_MAX)) })
    }

    /// What the node offers.
    #[call]
    fn list(&self) -> Listed {
        let Commands { commands, types, .. } = &*self.commands;
        let commands =
            commands.iter().map(|(name, it)| (name.clone(), it.args.clone(), it.about.clone()));
        let types = types.iter().map(|(name, it)| {
            ((*name).to_owned(), it.methods.iter().map(ToString::to_string).collect())
        });
        Listed { commands: commands.collect(), types: types.collect() }
    }

    /// Runs the command whose name the words begin with.
    #[call]
    fn run(
        &self,
        from: Origin,
        words: Vec<String>,
        reply: Reply<Result<String, Refusal>>,
        cx: &mut Cx<Self>,
    ) {
        let (commands, node) = (Arc::clone(&self.commands), cx.node().clone());
        self.answer(cx.node(), reply, async move { commands.run(node, &from, &words).await });
    }

    /// Sends a message to an actor of this node.
    #[call]
    fn send(
        &self,
        from: Origin,
        typed: Typed,
        timeout: Duration,
        reply: Reply<Result<String, Refusal>>,
        cx: &mut Cx<Self>,
    ) {
        let (commands, node) = (Arc::clone(&self.commands), cx.node().clone());
        self.answer(
            cx.node(),
            reply,
            async move { commands.send(&node, &from, &typed, timeout).await },
        );
    }
}

impl CommandServer {
    /// All code of the program runs in a task of its own: its panic is an answer.
    fn answer(
        &self,
        node: &Node,
        reply: Reply<Answer>,
        work: impl Future<Output = Answer> + Send + 'static,
    ) {
        let Ok(place) = Arc::clone(&self.room).try_acquire_owned() else {
            let why = format!(
                "the node is already running its limit of {RUNNING_MAX} shell commands: see its log for which ones, and try again later"
            );
            return reply.send(Err(Refusal::new("Overloaded", why)));
        };
        let working = node.run(work);
        node.run(async move {
            let answer = working.await.unwrap_or_else(|error| Err(Refusal::new("Panicked", error)));
            drop(place);
            reply.send(answer);
        });
    }
}

impl Commands {
    async fn run(&self, node: Node, from: &Origin, words: &[String]) -> Answer {
        let named = self.commands.iter().filter_map(|(name, command)| {
            let (begin, rest) = words.split_at_checked(name.split(' ').count())?;
            name.split(' ').eq(begin).then_some((name, command, rest))
        });
        let Some((name, command, rest)) = named.min_by_key(|(_, _, rest)| rest.len()) else {
            return Err(Refusal::new("BadCommand", "no such command; `help` lists them"));
        };
        self.admit(&node, from, name)?;
        (command.run)(node, rest.to_vec()).await
    }

    async fn send(&self, node: &Node, from: &Origin, typed: &Typed, timeout: Duration) -> Answer {
        let actor =
            node.actor_info(&typed.pid).ok_or_else(|| Refusal::new("NoProc", CallError::NoProc))?;
        let (name, method) = (&*actor.type_name, &*typed.method);
        let Some(known) = self.types.get(name) else {
            let why =
                format!("the program has not registered the type {name} with `Commands::actor`");
            return Err(Refusal::new("UnknownType", why));
        };
        if !known.methods.contains(&method) {
            let why = format!(
                "the actor type {name} has no such method; its methods are: {}",
                known.methods.join(", ")
            );
            return Err(Refusal::new("UnknownMethod", why));
        }
        self.admit(node, from, &format!("{name} {method}"))?;
        (known.send)(node, from, typed, timeout).await
    }

    /// Asks the rule, and logs its answer.
    fn admit(&self, node: &Node, from: &Origin, what: &str) -> Result<(), Refusal> {
        let peer: &NodeId = from.instance().map_or_else(|| node.name(), |it| &it.node);
        let (node, command) = (node.name(), Plain(what));
        if self.rule.as_ref().is_some_and(|allows| !allows(peer, what)) {
            tracing::warn!(%node, %peer, %command, "refused a shell command that the program does not allow");
            return Err(Refusal::new(
                "NotAllowed",
                format!("{node} does not allow {peer} to run `{what}`"),
            ));
        }
        tracing::info!(%node, %peer, %command, "running a shell command");
        Ok(())
    }
}
