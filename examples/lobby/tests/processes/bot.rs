//! A user who chats and plays, and who moves to another node when its own fails.

use tokio::time::Instant;

use parking_lot::Mutex;
use serde_json::{Value, json};
use starlings_fixtures::ms;

use crate::client::{Client, log_in};
use crate::crowd::{Disconnection, ROOMS, Shared, USERS};
use crate::until;

pub struct Bot<'a> {
    shared: &'a Mutex<Shared>,
    addresses: &'a [String; 3],
    user: usize,
    node: usize,
}

impl<'a> Bot<'a> {
    pub fn new(shared: &'a Mutex<Shared>, addresses: &'a [String; 3], user: usize) -> Self {
        Self { shared, addresses, user, node: user % 3 }
    }

    pub fn run(mut self) {
        // The token must be valid on another node at once.
        let token = log_in(&self.addresses[(self.node + 1) % 3], &name(self.user));
        let mut client = Client::connect(&self.addresses[self.node], &token).unwrap();
        // A socket to a frozen node stays open, like that of a phone which has changed its network.
        let mut abandoned = Vec::new();

        while let Err(why) = self.take_part(&mut client) {
            let disconnection = Disconnection { user: self.user, node: self.node as u16, why };
            self.shared.lock().disconnections.push(disconnection);

            // Half of a node's users go to each of the other nodes.
            self.node = (self.node + 1 + (self.user / 3) % 2) % 3;
            let connect = || Client::connect(&self.addresses[self.node], &token);
            abandoned.push(client);
            client = until(connect, Result::is_ok).unwrap();
        }
    }

    /// Returns when the test ends, or with the reason why the socket is lost.
    fn take_part(&self, client: &mut Client) -> Result<(), String> {
        client.send(&json!({"join": {"room": format!("room{}", self.user * ROOMS / USERS)}}));
        let (mut acted_at, mut turn) = (Instant::now(), self.user);

        while !self.shared.lock().has_ended {
            if self.shared.lock().frozen_node == Some(self.node as u16) {
                return Err("the node is frozen".to_owned());
            }
            if acted_at.elapsed() >= ms(400) && !self.shared.lock().is_resting {
                (acted_at, turn) = (Instant::now(), turn + 1);
                client.send(&self.request(turn));
            }

            let event = client.read()?;
            self.shared.lock().note(self.user, &event);
            if let Some(started) = event.get("started") {
                client.send(&json!({"tap": {"id": started["id"]}}));
            }
        }
        Ok(())
    }

    fn request(&self, turn: usize) -> Value {
        let next = name((self.user + 1) % USERS);
        match turn % 6 {
            0 => json!({"play": {"against": next}}),
            2 | 4 => json!({"whisper": {"to": next, "text": "psst"}}),
            _ => json!({"say": {"text": "hello"}}),
        }
    }
}

fn name(user: usize) -> String {
    format!("user{user}")
}
