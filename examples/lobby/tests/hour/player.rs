//! A player who plays one match after another, chats, and reconnects when the node leaves.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::json;
use starlings_testing::World;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout_at};
use tungstenite::Message;

use crate::balancer::Balancer;
use crate::protocol::Event;

const MATCH_PERIOD: Duration = Duration::from_secs(15);

async fn log_in(world: &World, balancer: &Balancer, name: &str) -> String {
    let head = "POST /sessions HTTP/1.1\r\nhost: lobby\r\nconnection: close";
    let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{name}", name.len());
    let (mut pipe, mut response) = (balancer.connect(world), String::new());
    pipe.write_all(request.as_bytes()).await.unwrap();
    pipe.read_to_string(&mut response).await.unwrap();
    response.lines().last().unwrap().to_owned()
}

/// A player with an even number challenges the next one, and counts their finished matches.
pub async fn play(world: World, balancer: Balancer, number: u32, finished: Rc<Cell<u32>>) {
    let token = log_in(&world, &balancer, &format!("p{number}")).await;
    let is_challenger = number.is_multiple_of(2);
    let mut next_match = Instant::now() + Duration::from_secs((5 + 2 * number).into());
    let mut tapping = None;
    loop {
        let url = format!("ws://lobby/sessions/{token}/socket");
        let pipe = balancer.connect(&world);
        let (mut socket, _) = tokio_tungstenite::client_async(url, pipe).await.unwrap();
        let mut request = Some(json!({"join": {"room": "hall"}}));
        let mut next_move = Instant::now();
        loop {
            if let Some(request) = request.take() {
                let _ = socket.send(Message::text(request.to_string())).await;
            }
            match timeout_at(next_move, socket.next()).await {
                Ok(Some(Ok(Message::Text(text)))) => match serde_json::from_str(&text).unwrap() {
                    Event::Started { id, .. } => tapping = Some(id),
                    Event::Finished { id, .. } => {
                        // This tap stands for one that crosses the event.
                        let tap = json!({"tap": {"id": id}});
                        let _ = socket.send(Message::text(tap.to_string())).await;
                        tapping = None;
                        if is_challenger {
                            finished.set(finished.get() + 1);
                        } else {
                            request = Some(json!({"say": {"text": "good game"}}));
                        }
                    }
                    Event::Refused { why } => panic!("{why}"),
                    _ => {}
                },
                Ok(Some(Ok(Message::Close(_)) | Err(_)) | None) => break,
                Ok(Some(Ok(_))) => {}
                Err(_) => {
                    next_move = Instant::now() + Duration::from_millis(world.random(500..3000));
                    if is_challenger && next_match <= Instant::now() {
                        next_match += MATCH_PERIOD;
                        request = Some(json!({"play": {"against": format!("p{}", number + 1)}}));
                    } else if let Some(id) = &tapping {
                        request = Some(json!({"tap": {"id": id}}));
                    }
                }
            }
        }
        // The end of the match may be missed meanwhile.
        tapping = None;
        sleep(Duration::from_millis(300)).await;
    }
}
