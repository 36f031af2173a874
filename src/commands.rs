//! Lets operators call your actors and run your own commands from `starlings attach`. [`Commands`] has an example.
//!
//! Needs the feature `commands`.

mod json;
pub(crate) mod server;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use starlings_runtime::internal::ordered::OrdMap;
use starlings_runtime::{BoxFuture, Node, NodeId, Origin, Remote, StartChildError, spec};

use server::{COMMANDS, CommandServer, Refusal, Typed};

/// The result of a command as JSON, or the reason why it failed.
type Answer = Result<String, Refusal>;

/// The actor types and custom commands that a node makes available to the shell, `starlings attach`.
///
/// ```
/// use starlings::commands::Commands;
/// use starlings::prelude::*;
///
/// struct Prices;
///
/// #[actor(name = "shop.prices")]
/// impl Prices {
///     fn init() -> Self {
///         Self
///     }
///     #[call]
///     fn get(&self, currency: String) -> Option<f64> {
///         (currency == "EUR").then_some(1.1)
///     }
/// }
///
/// # async fn doc(node: Node) -> Result<(), Box<dyn std::error::Error>> {
/// Commands::new()
///     // call prices get EUR
///     .actor::<Prices>()
///     .add("cart drop", "ID", "empties a cart", async |_node, words| match &words[..] {
///         [id] => Ok(format!("cart {id} is empty")),
///         _ => Err("which cart?"),
///     })
///     .serve(&node)
///     .await?;
/// # Ok(()) }
/// ```
#[derive(Default)]
#[must_use = "the commands are not available until `serve` is called"]
pub struct Commands {
    commands: OrdMap<String, Command>,
    types: OrdMap<&'static str, Type>,
    rule: Option<Box<Rule>>,
}

type Rule = dyn Fn(&NodeId, &str) -> bool + Send + Sync;

struct Command {
    args: String,
    about: String,
    run: Box<dyn Fn(Node, Vec<String>) -> BoxFuture<'static, Answer> + Send + Sync>,
}

struct Type {
    methods: Vec<&'static str>,
    send: fn(&Node, &Origin, &Typed, Duration) -> BoxFuture<'static, Answer>,
}

/// Why `Commands::serve` failed. Any commands that the node already serves remain available.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeCommandsError {
    /// The node already serves a set of commands, and can serve only one.
    #[error("this node already serves commands: add all of them to one `Commands`")]
    Served,
    /// The actor that serves the commands failed to start, for example because the node is shutting down.
    #[error(transparent)]
    NotStarted(#[from] StartChildError),
}

impl Commands {
    /// Creates an empty set, with no actor types and no commands.
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets the shell's `call` and `cast` commands invoke the methods of actors of type `A`. Arguments and replies are
    /// JSON, in which a pid is a string in the form that the shell prints.
    pub fn actor<A: Remote>(mut self) -> Self {
        let names = A::methods().iter().map(|method| method.name);
        let methods = names.filter(|name| !name.starts_with("__starlings_")).collect();
        self.types.insert(A::NAME, Type { methods, send: json::send::<A> });
        self
    }

    /// Adds a command, replacing any earlier one with the same name.
    ///
    /// The name can have one or more words. The shell's basic commands, such as `info` and `kill`, take precedence, but
    /// later additions such as `stop` do not. `help` displays `args` and `about`.
    ///
    /// `run` receives the words that follow the name. It runs as a task of the program, and continues even if the shell
    /// stops waiting.
    pub fn add<T: Serialize, E: fmt::Display, F: Future<Output = Result<T, E>> + Send + 'static>(
        mut self,
        name: &str,
        args: &str,
        about: &str,
        run: impl Fn(Node, Vec<String>) -> F + Send + Sync + 'static,
    ) -> Self {
        let run = Box::new(move |node, words| -> BoxFuture<'static, Answer> {
            let running = run(node, words);
            Box::pin(async move {
                json::write(&running.await.map_err(|error| Refusal::new("Failed", error))?)
            })
        });
        let name = name.split_whitespace().collect::<Vec<_>>().join(" ");
        self.commands.insert(name, Command { args: args.to_owned(), about: about.to_owned(), run });
        self
    }

    /// Restricts which shells may use which commands and methods. By default, everything is allowed.
    ///
    /// `allows` receives the name of the shell's node, and either the name of a command or the names of a type and its
    /// method, as in `shop.prices get`.
    ///
    /// It does not apply to the shell's built-in commands, such as `kill` and `stop`.
    ///
    /// This guards against mistakes but not against attackers, because anyone who has the cookie can choose the name of
    /// their node.
    pub fn allow(mut self, allows: impl Fn(&NodeId, &str) -> bool + Send + Sync + 'static) -> Self {
        self.rule = Some(Box::new(allows));
        self
    }

    /// Makes the commands available on a node until the node shuts down. Each use is logged at `info`, with its sender
    /// but without its arguments.
    ///
    /// # Errors
    /// Any [`ServeCommandsError`].
    pub async fn serve(self, node: &Node) -> Result<(), ServeCommandsError> {
        if node.whereis(COMMANDS).is_some() {
            return Err(ServeCommandsError::Served);
        }
        let server = spec::<CommandServer>(Arc::new(self)).id("commands");
        Ok(starlings_replication::start(node, server).await?)
    }
}

impl fmt::Debug for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.commands.keys()).entries(self.types.keys()).finish()
    }
}
