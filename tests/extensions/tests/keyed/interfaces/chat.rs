//! A room, and members of several types.

use starlings::actors::{Items, SendItemError};
use starlings::prelude::*;
use starlings_fixtures::secs;
use tokio::time::sleep;

#[actor(name = "chat.member")]
pub(crate) trait Member {
    #[cast]
    fn deliver(&mut self, line: String);
    #[call]
    fn nick(&self) -> String;
    #[call(stream)]
    fn history(&self, out: &Items<String>);
    #[cfg(any())]
    #[call]
    fn absent(&self) -> Missing;
}

#[actor(name = "chat.moderated", evolve = true)]
pub(crate) trait Moderated {
    #[local]
    #[call]
    fn inspect(&self, look: fn(&[String]) -> usize) -> usize;
    #[cast]
    fn mute(&mut self, is_muted: bool);
    #[call]
    fn say(&self, line: String) -> String;
}

#[derive(Default)]
pub(crate) struct Socket {
    lines: Vec<String>,
    is_muted: bool,
}

#[actor(name = "chat.socket", implements(Member, Moderated))]
impl Socket {
    fn init() -> Self {
        Self::default()
    }

    /// Messages queue up behind this one.
    #[cast]
    async fn crash_slowly(&self) -> Result<(), String> {
        sleep(secs(1)).await;
        Err(format!("{} has crashed", self.nick()))
    }

    fn may_speak(&self) -> bool {
        !self.is_muted
    }
}

#[actor]
impl Member for Socket {
    fn deliver(&mut self, line: String) -> Result<(), &'static str> {
        if line.is_empty() {
            return Err("an empty line");
        }
        self.lines.push(line);
        Ok(())
    }

    fn nick(&self) -> String {
        "ada".into()
    }

    async fn history(&self, out: &Items<String>) -> Result<(), SendItemError> {
        for line in &self.lines {
            out.send(line.clone()).await?;
        }
        Ok(())
    }
}

#[actor]
impl Moderated for Socket {
    #[call(when = may_speak)]
    fn say(&self, line: String) -> String {
        line
    }

    fn mute(&mut self, is_muted: bool) {
        self.is_muted = is_muted;
    }

    fn inspect(&self, look: fn(&[String]) -> usize) -> usize {
        look(&self.lines)
    }
}

/// It has no wire name, and answers later.
pub(crate) struct Bot(String);

#[actor(implements(Member))]
impl Bot {
    fn init() -> Self {
        Self(String::new())
    }
}

#[actor]
impl Member for Bot {
    fn deliver(&mut self, last: String) {
        self.0 = last;
    }

    fn nick(&self, reply: Reply<String>, cx: &mut Cx<Self>) {
        cx.task(async move {
            sleep(secs(1)).await;
            reply.send("bot".into());
        });
    }

    async fn history(&self, out: Items<String>) {
        out.send(self.0.clone()).await.unwrap();
        out.finish();
    }
}

pub(crate) struct Room(Vec<Ref<dyn Member>>);

#[actor(name = "chat.room")]
impl Room {
    fn init() -> Self {
        Self(Vec::new())
    }

    #[cast]
    fn join(&mut self, member: Ref<dyn Member>) {
        self.0.push(member);
    }

    #[call]
    fn members(&self) -> Vec<Ref<dyn Member>> {
        self.0.clone()
    }

    /// Returns what each member has heard.
    #[call]
    async fn announce(&self, line: String) -> Vec<String> {
        let mut heard = Vec::new();
        for member in self.0.clone() {
            member.waiting().deliver(line.clone()).await.unwrap();
            heard.push(format!("{}: {}", member.nick().await.unwrap(), history(&member).await));
        }
        heard
    }
}

pub(crate) async fn history(member: &Ref<dyn Member>) -> String {
    let mut stream = member.history().await.unwrap();
    let mut lines = Vec::new();
    while let Some(line) = stream.next().await {
        lines.push(line.unwrap());
    }
    lines.join(" ")
}
