//! Lets operators call your actors and run your own commands from `starlings attach`. [`Commands`] has an example.
//!
//! Needs the feature `commands`.

mod json;
mod server;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use starlings_runtime::{BoxFuture, Node, NodeId, Origin, Remote, StartChildError, spec};

#[doc(hidden)]
pub use server::{COMMANDS, CommandServer, CommandServerMethods, Listed, Refusal, Typed};

/// An answer as JSON, or why there is none.
type Answer = Result<String, Refusal>;

/// What `starlings attach` can do on a node beyond looking at it.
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
    commands: BTreeMap<String, Command>,
    types: BTreeMap<&'static str, Type>,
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

/// Why no commands are offered. Those that were offered before stay.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeCommandsError {
    /// A node has one set of commands.
    #[error("this node already serves commands: add all of them to one `Commands`")]
    Served,
    /// Their actor did not start, as when the node shuts down.
    #[error(transparent)]
    NotStarted(#[from] StartChildError),
}

impl Commands {
    /// No types and no commands.
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets `call` and `cast` reach the methods of the actors of a type. Arguments and answers are JSON, and pids in them
    /// are texts as the shell prints them.
    pub fn actor<A: Remote>(mut self) -> Self {
        let methods = A::methods().iter().map(|method| method.name).collect();
        self.types.insert(A::NAME, Type { methods, send: json::send::<A> });
        self
    }

    /// Adds a command, in place of one with that name. Its name is one word or several; the shell's own commands go
    /// first. `args` and `about` are for `help`.
    ///
    /// `run` gets the words behind the name, and runs as a task of the program, also when the shell waits no longer.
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

    /// Limits who may do what. `allows` gets the name of the shell's node, and that of a command, or of a type and its
    /// method: `shop.prices get`. By default all is allowed.
    ///
    /// It guards against mistakes: whoever has the cookie chooses the name of their node.
    pub fn allow(mut self, allows: impl Fn(&NodeId, &str) -> bool + Send + Sync + 'static) -> Self {
        self.rule = Some(Box::new(allows));
        self
    }

    /// Offers them on a node, until it shuts down. Each use is logged at `info`, with its sender and without its arguments.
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
