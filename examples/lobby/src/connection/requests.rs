//! What a connection does for its client. An error is sent to the client, and leaves the connection open.

use anyhow::{Context as _, Result};
use starlings::prelude::*;

use super::{Connection, ConnectionMessage, ConnectionMethods as _, connection_of, name_of};
use crate::game::{MATCHES, Match, Setup};
use crate::protocol::{Event, Request, new_id};

impl Connection {
    pub(super) async fn handle_request(&mut self, json: &str, cx: &mut Cx<Self>) -> Result<()> {
        let (node, from) = (cx.node().clone(), self.user.clone());
        match serde_json::from_str(json)? {
            Request::Join { room } => self.join(room, cx)?,
            Request::Say { text } => {
                let group = self.room.as_ref().context("join a room first")?;
                let message = ConnectionMessage::Deliver { event: Event::Said { from, text } };
                node.groups().cast_all::<Self>(group, &message)?;
            }
            Request::Whisper { to, text } => self.whisper(to, text, cx)?,
            Request::Play { against } => start_match(&node, vec![from, against]).await?,
            Request::Tap { id } => node.keyed::<Match>(MATCHES).get(&id).tap(from)?,
        }
        Ok(())
    }

    fn whisper(&self, to: String, text: String, cx: &Cx<Self>) -> Result<()> {
        // A cast would wait for the name, and then be dropped without the sender's knowledge.
        if cx.node().names().whereis(&name_of(&to)).is_none() {
            return Ok(cx.pid().deliver(Event::Offline { to, text })?);
        }

        let whispered = Event::Whispered { from: self.user.clone(), text: text.clone() };
        connection_of(cx.node(), &to).deliver(whispered)?;
        Ok(cx.pid().deliver(Event::Sent { to, text })?)
    }

    fn join(&mut self, room: String, cx: &Cx<Self>) -> Result<()> {
        let (groups, group) = (cx.node().groups(), format!("room/{room}"));
        groups.join(&group, &cx.pid())?;
        if let Some(previous) = self.room.replace(group.clone()) {
            groups.leave(&previous, &cx.pid())?;
        }

        let users = groups.member_refs::<Self>(&group).len();
        Ok(cx.pid().deliver(Event::Joined { room, users, node: cx.node().name().to_string() })?)
    }
}

async fn start_match(node: &Node, players: Vec<String>) -> Result<()> {
    let id = new_id();
    let setup = Setup { id: id.clone(), players: players.clone() };
    node.keyed::<Match>(MATCHES).start(&id, setup).await?;

    let started = Event::Started { id, players: players.clone() };
    for player in &players {
        connection_of(node, player).deliver(started.clone())?;
    }
    Ok(())
}
