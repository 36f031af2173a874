//! Shopping carts as keyed actors with saved state. Only the node's builder depends on where that state is kept.
//!
//! Start several nodes, each in its own terminal, and type `alice tea` to add an item, or `alice` to see a cart. Kill any of
//! them: no item that was acknowledged is lost.
//!
//! ```sh
//! cargo run -p starlings-postgres --example stored_carts -- a@localhost postgres://localhost/shop
//! cargo run -p starlings-postgres --example stored_carts -- a@localhost    # in tables, with b@localhost and c@localhost
//! ```

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings_postgres::Postgres;
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

struct Cart(Vec<String>);

#[actor(name = "example.stored_cart")]
impl Cart {
    async fn init(_customer: String, cx: &mut Cx<Self>) -> Result<Self, TableError> {
        Ok(Self(cx.saved().await?.unwrap_or_default()))
    }

    #[call]
    fn add(&mut self, item: String, cx: &mut Cx<Self>) -> Result<(), TableError> {
        self.0.push(item);
        cx.persist(&self.0)
    }

    #[call]
    fn items(&self) -> Vec<String> {
        self.0.clone()
    }
}

async fn builder(name: &str, url: Option<&str>) -> Outcome<NodeBuilder> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    let Some(url) = url else {
        let voters = TablesConfig::voters(["a@localhost", "b@localhost", "c@localhost"]);
        return Ok(builder.tables(voters.in_memory()).discover("machine:"));
    };
    let pg = Postgres::new(url)?;
    pg.migrate().await?;
    Ok(builder.store(pg.clone()).discover_by(pg.discovery("carts")))
}

#[tokio::main]
async fn main() -> Outcome {
    let mut args = std::env::args().skip(1);
    let name = args.next().ok_or("usage: stored_carts NODE [URL]")?;
    let builder = builder(&name, args.next().as_deref()).await?;
    let node = builder.start().await?;
    node.tables().ready().await?;
    let carts = Keyed::<Cart>::by(|customer| customer).into_child("carts");
    Supervisor::one_for_one().child(carts).start(&node).await?;
    println!("ready");

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        match answer(&node, line.trim()).await {
            Ok(text) => println!("ok: {text}"),
            Err(error) => println!("error: {error}"),
        }
    }
    node.shutdown().await;
    Ok(())
}

async fn answer(node: &Node, line: &str) -> Outcome<String> {
    let carts = node.keyed::<Cart>("carts");
    let Some((customer, item)) = line.split_once(' ') else {
        return Ok(carts.get(line).items().await?.join(", "));
    };
    carts.get(customer).add(item.trim().to_owned()).await??;
    Ok("added".to_owned())
}
