//! A claim with `newest_wins` stops the previous owner of the name.

use starlings::prelude::*;

struct Connection;

#[actor(name = "example.connection")]
impl Connection {
    async fn init(user: String, cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        cx.node().names().claim(&user, &cx.pid()).newest_wins().await?;
        Ok(Self)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder("chat@localhost").start().await?;
    let old = node.spawn::<Connection>("ann".to_owned()).await?;
    let exit = node.monitor(&old);

    let new = node.spawn::<Connection>("ann".to_owned()).await?;
    assert_eq!(exit.await.reason.kind(), ExitReason::NAME_CONFLICT);
    assert_eq!(node.names().find("ann"), Some(new));
    node.shutdown().await;
    Ok(())
}
