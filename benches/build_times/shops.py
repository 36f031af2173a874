"""Generates programs with any number of actor types, to measure what one more type costs.

Each actor is a shop with five methods and two data types of its own, and is supervised, spawned and called.
"""

import dataclasses

from programs import CLUSTER, ROOT, SERDE, Program, Project, starlings_with

# The cost of one more actor is the mean of this many further actors.
FURTHER_ACTORS = 2

# The same state and logic for each library. `@` is the actor's number, which keeps LLVM from merging functions.
SHOP = """
#[derive(Debug, Clone SERDE)] pub struct Item { name: String, price: u64, tags: Vec<String>, code: [u8; @] }
#[derive(Debug, Clone SERDE)] pub enum Refusal { Unknown(String), TooFew { left: u64 }, Closed }
pub struct Shop { items: std::collections::HashMap<String, Item>, stock: u64 }
impl Shop {
    fn new(stock: u64) -> Self { Self { items: Default::default(), stock } }
    fn on_add(&mut self, count: u64) { self.stock += count * @; }
    fn on_put(&mut self, item: Item) { self.items.insert(item.name.clone(), item); }
    fn on_find(&self, name: String) -> Option<Item> { self.items.get(&name).cloned() }
    async fn on_buy(&mut self, name: String, count: u64) -> Result<u64, Refusal> {
        tokio::task::yield_now().await;
        let item = self.items.get(&name).ok_or(Refusal::Unknown(name.clone()))?;
        self.stock = self.stock.checked_sub(count).ok_or(Refusal::TooFew { left: self.stock })?;
        Ok(item.price * count)
    }
}
fn item() -> Item { Item { name: "a".into(), price: 2, tags: vec![], code: [0; @] } }
"""
STARLINGS = """
use starlings::prelude::*;
#[actor(NAME)]
impl Shop {
    fn init(stock: u64) -> Self { Self::new(stock) }
    #[cast] fn add(&mut self, count: u64) { self.on_add(count) }
    #[cast] fn put(&mut self, item: Item) { self.on_put(item) }
    #[call] fn find(&self, name: String) -> Option<Item> { self.on_find(name) }
    #[call] fn stock(&self) -> u64 { self.stock }
    #[call] async fn buy(&mut self, name: String, count: u64) -> Result<u64, Refusal> { self.on_buy(name, count).await }
}
pub async fn run(node: &Node) -> crate::Outcome {
    Supervisor::one_for_one().child(spec::<Shop>(1)).start(node).await?;
    let shop = SPAWNER.spawn::<Shop>(1).await?;
    shop.add(1)?;
    shop.put(item())?;
    assert!(shop.find("a".into()).await?.is_some() && shop.stock().await? > 0 && shop.buy("a".into(), 1).await?.is_ok());
    Ok(())
}
"""
KAMEO = """
use kameo::prelude::*;
impl Actor for Shop {
    type Args = u64;
    type Error = kameo::error::Infallible;
    async fn on_start(stock: u64, _: ActorRef<Self>) -> Result<Self, Self::Error> { Ok(Self::new(stock)) }
}
#[kameo::messages]
impl Shop {
    #[message] fn add(&mut self, count: u64) { self.on_add(count) }
    #[message] fn put(&mut self, item: Item) { self.on_put(item) }
    #[message] fn find(&self, name: String) -> Option<Item> { self.on_find(name) }
    #[message] fn stock(&self) -> u64 { self.stock }
    #[message] async fn buy(&mut self, name: String, count: u64) -> Result<u64, Refusal> { self.on_buy(name, count).await }
}
pub async fn run(root: &ActorRef<crate::Root>) -> crate::Outcome {
    Shop::supervise(root, 1).spawn().await;
    let shop = Shop::spawn(1);
    assert!(shop.tell(Add { count: 1 }).await.is_ok() && shop.tell(Put { item: item() }).await.is_ok());
    assert!(shop.ask(Find { name: "a".into() }).await.is_ok() && shop.ask(Stock).await.is_ok());
    assert!(shop.ask(Buy { name: "a".into(), count: 1 }).await.is_ok());
    Ok(())
}
"""
RACTOR = """
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, RpcReplyPort};
pub struct Handler;
pub enum Message {
    Add(u64), Put(Item), Find(String, RpcReplyPort<Option<Item>>), Stock(RpcReplyPort<u64>),
    Buy(String, u64, RpcReplyPort<Result<u64, Refusal>>),
}
impl Actor for Handler {
    type Msg = Message;
    type State = Shop;
    type Arguments = u64;
    async fn pre_start(&self, _: ActorRef<Message>, stock: u64) -> Result<Shop, ActorProcessingErr> { Ok(Shop::new(stock)) }
    async fn handle(&self, _: ActorRef<Message>, message: Message, shop: &mut Shop) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Add(count) => shop.on_add(count),
            Message::Put(item) => shop.on_put(item),
            Message::Find(name, reply) => drop(reply.send(shop.on_find(name))),
            Message::Stock(reply) => drop(reply.send(shop.stock)),
            Message::Buy(name, count, reply) => drop(reply.send(shop.on_buy(name, count).await)),
        }
        Ok(())
    }
}
pub async fn run(root: &ActorCell) -> crate::Outcome {
    Actor::spawn_linked(None, Handler, 1, root.clone()).await?;
    let (shop, _) = Actor::spawn(None, Handler, 1).await?;
    shop.cast(Message::Add(1))?;
    shop.cast(Message::Put(item()))?;
    assert!(ractor::call!(shop, Message::Find, "a".into())?.is_some() && ractor::call!(shop, Message::Stock)? > 0);
    assert!(ractor::call!(shop, Message::Buy, "a".into(), 1)?.is_ok());
    Ok(())
}
"""
NODE = 'use starlings::prelude::*; let root = Node::builder("a@localhost")TYPES.start().await?;'
KAMEO_ROOT = "use kameo::prelude::*; let root = Root::spawn(Root);"
RACTOR_ROOT = "let root = ractor::Actor::spawn(None, a1::Handler, 1).await?.0.get_cell();"


@dataclasses.dataclass
class Subject:
    dependency: str
    # The code of one actor, after that of `SHOP`.
    actor: str
    # The statements that begin `main`, and define `root`.
    start: str
    # The items that the program needs once.
    items: str = ""
    is_spawnable: bool = False
    is_peer: bool = False

    def program(self, actors):
        numbers = range(1, actors + 1)
        shop = SHOP.replace(" SERDE", ", serde::Serialize, serde::Deserialize" if self.is_spawnable else "")
        modules = "".join(f"mod a{number} {{{(shop + self.actor).replace('@', str(number))}}}\n" for number in numbers)
        types = "".join(f".spawnable::<a{number}::Shop>()" for number in numbers if self.is_spawnable)
        runs = "".join(f"a{number}::run(&root).await?;\n" for number in numbers)
        source = (
            f"#![allow(dead_code)]\n{modules}{self.items}\n"
            "type Outcome = Result<(), Box<dyn std::error::Error>>;\n"
            f"#[tokio::main]\nasync fn main() -> Outcome {{\n{self.start.replace('TYPES', types)}\n{runs}Ok(())\n}}\n"
        )
        return Program(source, [self.dependency, SERDE], ROOT / "benches" if self.is_peer else ROOT)

    def ir_lines_per_actor(self):
        one, more = (Project(self.program(actors)).ir_lines() for actors in (1, 1 + FURTHER_ACTORS))
        return (more - one) // FURTHER_ACTORS


LOCAL = STARLINGS.replace("NAME", "").replace("SPAWNER", "node")
NAMED = STARLINGS.replace("NAME", 'name = "shop.@"').replace("SPAWNER", "node.on(node.name())")
SUBJECTS = {
    "local": Subject(starlings_with(), LOCAL, NODE),
    "spawnable": Subject(CLUSTER, NAMED, NODE, is_spawnable=True),
    "kameo": Subject('kameo = "0.22"', KAMEO, KAMEO_ROOT, "#[derive(kameo::Actor)] pub struct Root;", is_peer=True),
    "ractor": Subject('ractor = "0.16"', RACTOR, RACTOR_ROOT, is_peer=True),
}
