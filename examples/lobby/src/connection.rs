//! One actor for each WebSocket. It has the user's cluster name, and is a member of the group of the user's room.

mod requests;

use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use futures_util::{SinkExt as _, StreamExt as _, stream::SplitSink};
use starlings::{prelude::*, timers::TaskDone};

use crate::protocol::Event;

/// Tells a client not to reconnect, because its user has connected elsewhere.
const REPLACED: u16 = 4000;
/// A client that does not read for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// Pings keep proxies from closing an idle socket, and eventually reveal a client that has vanished.
const PING_PERIOD: Duration = Duration::from_secs(30);

/// Addresses a user's newest connection, on whichever node.
pub fn connection_of(node: &Node, user: &str) -> Ref<Connection> {
    node.names().get(&name_of(user))
}

fn name_of(user: &str) -> String {
    format!("user/{user}")
}

pub struct Connection {
    user: String,
    /// The name of the room's group.
    room: Option<String>,
    sink: SplitSink<WebSocket, Message>,
}

#[derive(Debug)]
struct Ping;

#[actor(name = "lobby.connection", spawnable = false, capacity = 1024)]
impl Connection {
    async fn init(user: String, socket: WebSocket, cx: &mut Cx<Self>) -> Result<Self> {
        cx.node().names().claim(&name_of(&user), &cx.pid()).newest_wins().await?;
        let (sink, messages) = socket.split();
        cx.stream(messages.filter_map(async |message| message.ok()));
        cx.send_every(PING_PERIOD, || Ping);
        Ok(Self { user, room: None, sink })
    }

    #[cast]
    async fn deliver(&mut self, event: Event, cx: &mut Cx<Self>) -> Result<()> {
        self.write(Message::text(serde_json::to_string(&event)?), cx).await;
        Ok(())
    }

    #[info]
    async fn receive(&mut self, message: Message, cx: &mut Cx<Self>) -> Result<()> {
        let Message::Text(text) = message else { return Ok(()) };
        if let Err(error) = self.handle_request(&text, cx).await {
            self.deliver(Event::Refused { why: error.to_string() }, cx).await?;
        }
        Ok(())
    }

    #[info]
    async fn ping(&mut self, _: Ping, cx: &mut Cx<Self>) {
        self.write(Message::Ping(Default::default()), cx).await;
    }

    #[info]
    fn closed(&self, _: TaskDone<()>, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    async fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        let is_replaced = reason.kind() == ExitReason::NAME_CONFLICT;
        let code = if is_replaced { REPLACED } else { close_code::RESTART };
        self.write(Message::Close(Some(CloseFrame { code, reason: "".into() })), cx).await;
    }

    async fn write(&mut self, message: Message, cx: &mut Cx<Self>) {
        let written = tokio::time::timeout(WRITE_TIMEOUT, self.sink.send(message)).await;
        if !matches!(written, Ok(Ok(()))) {
            cx.stop(ExitReason::Normal);
        }
    }
}
