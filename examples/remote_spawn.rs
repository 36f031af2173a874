//! Two nodes over TCP: spawn an actor on the other node, and call it like a local one.

use starlings::prelude::*;

struct Greeter {
    greeted: u32,
}

#[actor(name = "example.greeter")]
impl Greeter {
    fn init() -> Self {
        Self { greeted: 0 }
    }

    /// Includes the node's name in the greeting, so that the caller can see that the actor is remote.
    #[call]
    fn greet(&mut self, whom: String, cx: &mut Cx<Self>) -> String {
        self.greeted += 1;
        format!("hello {whom}, from {} (greeting {})", cx.node().name(), self.greeted)
    }
}

async fn start(name: &str) -> Result<Node, Box<dyn std::error::Error>> {
    let builder = Node::builder(name).listen("127.0.0.1:0").cookie("example cookie");
    Ok(builder.spawnable::<Greeter>().start().await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (a, b) = (start("a@localhost").await?, start("b@localhost").await?);
    a.connect_to(b.name()).at(b.address().ok_or("b is not listening")?).await?;
    println!("{} is connected to {:?}", a.name(), a.nodes());

    let greeter = a.on(b.name()).spawn::<Greeter>(()).await?;
    println!("spawned {greeter}");
    let greeting = greeter.greet("world".to_owned()).await?;
    println!("{greeting}");
    assert_eq!(greeting, "hello world, from b@localhost (greeting 1)");

    // The pid also works on the actor's own node, and on any other node that it is sent to.
    let at_home: Pid<Greeter> = b.pid(greeter.any());
    println!("{}", at_home.greet("neighbour".to_owned()).await?);

    let monitor = a.monitor(&greeter);
    a.kill(&greeter);
    let down = monitor.await;
    println!("{} is down: {}", down.pid, down.reason);
    let refused = greeter.greet("nobody".to_owned()).await;
    assert_eq!(refused, Err(CallError::NoProc));
    println!("a call to it now fails at once: {refused:?}");

    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}
