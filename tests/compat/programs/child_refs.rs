//! The `Ref`s of a child and of a local name in a message and in a cache, and the open calls at a member, as in 0.1.6.

use std::time::Duration;

use starlings::groups::Pick;
use starlings::prelude::*;
use starlings::runtime::service::open_calls;
use starlings::until;

const DEADLINE: Duration = Duration::from_secs(60);

struct Till {
    waiting: Vec<Reply<()>>,
}

#[actor(name = "child_refs.till")]
impl Till {
    fn init() -> Self {
        Self { waiting: Vec::new() }
    }

    #[call]
    fn whoami(&self, cx: &mut Cx<Self>) -> Pid<Self> {
        cx.pid()
    }

    #[call]
    async fn ask(&self, other: Ref<Self>) -> Option<Pid<Self>> {
        other.whoami().timeout(DEADLINE).await.ok()
    }

    #[call]
    fn wait(&mut self, reply: Reply<()>) {
        self.waiting.push(reply);
    }

    #[call]
    fn release(&mut self) -> bool {
        let Some(reply) = self.waiting.pop() else { return false };
        reply.send(());
        true
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let a = Node::builder("a@localhost").listen("127.0.0.1:0").cookie("refs").start().await?;
    let b = Node::builder("b@localhost").listen("127.0.0.1:0").cookie("refs").start().await?;
    a.connect(b.name(), b.address().as_deref()).await?;

    let (till, child) = spec::<Till>(()).name("till").with_ref::<Till>(&a);
    Supervisor::one_for_one().child(till).start(&a).await?;
    let on_b = b.spawn::<Till>(()).name("asker").group("tills").await?;
    let asker = a.on(b.name()).get::<Till>("asker");

    // Both kinds of `Ref` follow a restart on the other node.
    let first = child.pid().await?;
    assert_eq!(asker.ask(child.clone()).timeout(DEADLINE).await?.as_ref(), Some(&first));
    a.kill(&first);
    until(DEADLINE, async || child.whoami().await.is_ok_and(|pid| pid != first)).await?;
    let second = Some(child.pid().await?);
    for till in [child.clone(), a.get("till")] {
        until(DEADLINE, async || asker.ask(till.clone()).await == Ok(second.clone())).await?;
    }

    let (written, read) = (a.open_cache("tills").await?, b.open_cache("tills").await?);
    written.put("child", &child)?;
    until(DEADLINE, async || read.contains("child")).await?;
    let stored: Ref<Till> = read.get("child")?.ok_or("the cache has no child")?;
    assert_eq!(stored, child);
    assert_eq!(Some(stored.bind(&b).whoami().timeout(DEADLINE).await?), second);

    until(DEADLINE, async || a.groups().members("tills").len() == 1).await?;
    let member = a.groups().members("tills")[0].clone();
    let open: usize = open_calls(&a, &member);
    assert_eq!(open, 0);
    let tills = a.groups().get::<Till>("tills", Pick::LeastBusy);
    let call = a.task(async move { tills.wait().timeout(DEADLINE).await });
    until(DEADLINE, async || open_calls(&a, &member) == 1).await?;
    until(DEADLINE, async || on_b.release().await == Ok(true)).await?;
    call.await??;
    assert_eq!(open_calls(&a, &member), 0);

    a.shutdown().await;
    b.shutdown().await;
    Ok(())
}
