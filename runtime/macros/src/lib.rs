//! The attributes `#[actor]`, which turns an `impl` block into an actor, and `#[remote]`, which lets other
//! nodes run a function by its name.
//!
//! `parse` reads the block. It refuses one that cannot be an actor, with an error that points at the line and
//! says what to write. `expand` writes the message enum, the methods on the pid, and the trait impls.

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "the syntax tree of Rust grows, and what is not asked for is refused as a whole"
)]

mod expand;
mod function;
mod parse;
mod shadowed;

use proc_macro::TokenStream;

/// Turns an `impl` block into an actor.
///
/// ```text
/// #[actor(name = "shop.counter")]          name: needed to be spawned from or sent to from other nodes
/// impl Counter {
///     async fn init(start: i64) -> Self                    makes the state; may take cx, may return Result
///     #[cast] fn add(&mut self, k: i64)                    one way; a Result's error ends the actor
///     #[call] fn get(&self) -> i64                         the return value is the reply
///     #[call] fn slow(&mut self, q: Query, reply: Reply<Answer>)     replies later
///     #[cast(when = is_open)] fn enter(&mut self, who: Guest)         waits until is_open(&self) is true
///     #[cast] #[evolve(1)] fn sell(&mut self, what: Item, note: Option<String>)      see below
///     #[info] fn down(&mut self, down: Down)               events, by the type of the argument
///     async fn terminate(&mut self, reason: &ExitReason)   runs last
/// }
/// ```
///
/// Of two `#[info]` methods for one type only the first runs; the second gets a warning of the lint `deprecated`.
///
/// The error of `init` or of a method is any that has a `Display`: `anyhow::Result<Self>` and `Result<(), String>`
/// do. An `ExitReason` is the reason of the end as it is, and any other error is one by its text.
///
/// What an actor with a name takes and answers needs serde's `Serialize` and `Deserialize`, and travels without the
/// names of its fields. Attributes that are for formats with names, such as `skip_serializing_if` and `untagged`,
/// make it a `BadMessage` where it is sent; so does a variant behind one with `#[serde(skip)]`.
///
/// `#[evolve(N)]` lets other versions of a method have more arguments. Every version has the first N, with
/// the same types. A receiver skips later arguments that it does not know, and fills in missing ones by
/// `Default`, so their types are `Option<T>` or the like. An argument whose type was changed is refused with
/// `BadMessage`. The attribute has to be there from the first version on. `#[evolve]` without a number takes
/// all arguments as fixed.
///
/// For long binary data, use an argument or a return value of the type `bytes::Bytes`: from 64 KiB on, it is
/// not copied on its way to another node, nor out of the message that arrives there. This holds for one such
/// value in each message.
///
/// Methods may be `async`, and may take `cx: &mut Cx<Self>`. For a type `Counter`, the attribute writes the
/// enum `CounterMessage` and the trait `CounterMethods`, whose methods are called on a `Pid<Counter>`.
///
/// Options:
/// - `name = "…"`: the stable name of the actor in the cluster.
/// - `capacity = N`: how many messages the mailbox holds.
/// - `overflow = DropOldest`: a variant of `Overflow`, for what happens when the mailbox is full.
/// - `thread = true`: the actor runs on a thread of its own, and may block.
/// - `spawnable = false`: other nodes can send to the actor, but not spawn it.
/// - `crate = path`: the path of the runtime crate.
#[proc_macro_attribute]
pub fn actor(options: TokenStream, item: TokenStream) -> TokenStream {
    let parsed = parse::actor(options.into(), item.into());
    let expanded = parsed.map(|actor| expand::actor(&actor));
    expanded.unwrap_or_else(|error| error.into_compile_error()).into()
}

/// Lets other nodes run a function by its name.
///
/// ```text
/// #[remote(name = "shop.total")]
/// async fn total(cart: Vec<Item>, node: &Node) -> Result<u32, PriceError> { … }
/// ```
///
/// The function becomes a type without fields, `total`, whose only value has the same name.
/// `total::here(cart, &node)` calls the function as written, `node.on(&peer).run(total, cart)` runs it on
/// another node, and `.function(total)` on the builder of a node lets other nodes run it on that node.
///
/// The function may be `async`, and may take `node: &Node`, the node on which it runs. All other parameters
/// are arguments; they are serialized, and so is the output. A function that does not await blocks a thread
/// of its node while it computes.
///
/// Options:
/// - `name = "…"`: the stable name of the function in the cluster. Without it, the name is made of the package
///   and the function, `package.total`, whatever the module.
/// - `crate = path`: the path of the runtime crate.
///
/// As with every constant, no local variable can have the name of the function.
#[proc_macro_attribute]
pub fn remote(options: TokenStream, item: TokenStream) -> TokenStream {
    let expanded = function::remote(options.into(), item.into());
    expanded.unwrap_or_else(|error| error.into_compile_error()).into()
}
