//! Tests of sessions that resume with a peer that is known by its host name. All of them use virtual time.

use std::future::{pending, ready};
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use starlings_runtime::{BoxFuture, DownReason};
use tokio::time::sleep;

use super::resuming::{SECOND, survives, time_to_down};
use crate::Recovery;
use crate::pipe::{Connection, DialError, MemoryNetwork, MemoryPipe, Pipe, PipeListener};
use crate::testing::{Net, Node};

type Dial = BoxFuture<'static, Result<Connection, DialError>>;

/// What the name server says of the peer's name.
#[derive(Debug, Clone, Copy)]
enum Answer {
    Endpoint(&'static str),
    Failure,
    Silence,
}

/// Resolves names as the pipes for IP networks do. Every endpoint but `refusing` leads to the peer.
#[derive(Debug)]
struct Resolver {
    pipe: Arc<MemoryPipe>,
    answer: Mutex<Answer>,
    refusing: Mutex<&'static str>,
    /// The end that has accepted the session knows only a source port, so it cannot dial without a lookup.
    is_dialler: bool,
}

impl Resolver {
    fn dial_endpoint(&self, endpoint: &str) -> Dial {
        let peer = if self.is_dialler { "memory:b" } else { "memory:a" };
        let dial =
            self.pipe.dial(if endpoint == *self.refusing.lock() { "memory:x" } else { peer });
        let remote_address = endpoint.to_owned();
        Box::pin(async move { Ok(Connection { remote_address, ..dial.await? }) })
    }
}

impl Pipe for Resolver {
    fn check(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn dial_beside(&self, address: &str, remote: Option<&str>) -> Dial {
        match remote {
            Some(remote) if self.is_dialler => self.dial_endpoint(remote),
            Some(_) | None => self.dial_elsewhere(address, &[]),
        }
    }

    fn dial_elsewhere(&self, _: &str, others: &[String]) -> Dial {
        match *self.answer.lock() {
            Answer::Endpoint(endpoint) if others.iter().all(|other| other != endpoint) => {
                self.dial_endpoint(endpoint)
            }
            Answer::Endpoint(_) | Answer::Failure => {
                Box::pin(ready(Err(DialError::BadAddress("not found".to_owned()))))
            }
            Answer::Silence => Box::pin(pending()),
        }
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn PipeListener>>> {
        self.pipe.listen(address)
    }

    fn recovery(&self) -> Recovery {
        Recovery::Resume
    }
}

/// `a` has dialled `b`, and each knows the other by name.
struct Pair {
    network: MemoryNetwork,
    a: Node,
    b: Node,
    resolvers: [Arc<Resolver>; 2],
}

impl Pair {
    async fn start() -> Self {
        let network = MemoryNetwork::default();
        let resolvers = ["a", "b"].map(|name| {
            Arc::new(Resolver {
                pipe: network.pipe(name),
                answer: Mutex::new(Answer::Endpoint("old")),
                refusing: Mutex::new(""),
                is_dialler: name == "a",
            })
        });
        let net = Net::Memory(network.clone());
        let a = Node::start_over(resolvers[0].clone(), &net, "a", 1, |_, _| {}).await;
        let b = Node::start_over(resolvers[1].clone(), &net, "b", 1, |_, _| {}).await;
        a.connect_at(b.id(), "name of b").await.unwrap();
        b.sees_up(&a).await;
        b.hub.learn_address(&a.id(), "name of a".to_owned());
        Self { network, a, b, resolvers }
    }

    fn answer(&self, answer: Answer) {
        self.resolvers.iter().for_each(|resolver| *resolver.answer.lock() = answer);
    }
}

/// Method: in the second round, dials also get no answer for a second.
// promise: session.resume
#[tokio::test(start_paused = true)]
async fn a_session_outlasts_a_reset_while_the_name_server_fails() {
    for answer in [Answer::Failure, Answer::Silence] {
        let pair = Pair::start().await;
        pair.answer(answer);
        survives(&pair.a, &pair.b, 2, async |round| {
            if round == 1 {
                pair.network.swallow("b");
            }
            pair.network.cut("a", "b");
            sleep(SECOND).await;
            pair.network.heal("a", "b");
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_has_moved_is_found_by_its_name_although_its_old_endpoint_refuses() {
    let pair = Pair::start().await;
    pair.answer(Answer::Endpoint("new"));
    *pair.resolvers[0].refusing.lock() = "old";
    survives(&pair.a, &pair.b, 1, async |_| pair.network.cut("a", "b")).await;
    assert_eq!(pair.a.hub.remote_address(&pair.b.id()).unwrap(), "new");
}

#[tokio::test(start_paused = true)]
async fn the_name_server_does_not_hide_a_kill() {
    for (answer, time_max) in [(Answer::Failure, SECOND / 40), (Answer::Silence, SECOND * 6 / 10)] {
        let pair = Pair::start().await;
        pair.answer(answer);
        pair.b.hub.abort();
        assert!(time_to_down(&pair.a, &pair.b, DownReason::Closed).await <= time_max);
    }
}
