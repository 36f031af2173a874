//! What the clients do, and the actors that they use.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use futures_util::future::join_all;
use starlings::caches::{CacheError, Confirm};
use starlings::names::{NameError, NamesError};
use starlings::prelude::*;
use starlings::supervision::StartChildError;
use starlings_fixtures::{DEADLINE, ms, secs};
use tokio::time::{Instant, sleep};

use super::history::{Answer, History};

pub(super) const CACHE: &str = "shop";
pub(super) const GROUP: &str = "rooms";
pub(super) const VISITS: &str = "visits";

/// Keys that have the value [`SETTING`] before any client begins.
pub(super) const SETTINGS: [&str; 2] = ["discount", "limit"];
pub(super) const SETTING: u64 = 15;

pub(super) struct Room;

#[actor(name = "answers.room")]
impl Room {
    fn init() -> Self {
        Self
    }

    #[call]
    fn enter(&mut self, cx: &mut Cx<Self>) -> AnyPid {
        cx.pid().any().clone()
    }
}

/// A singleton that keeps its last number in the cache.
struct Tickets {
    last: u64,
    cache: Cache,
}

#[actor(name = "answers.tickets")]
impl Tickets {
    fn init(cx: &mut Cx<Self>) -> Result<Self, CacheError> {
        let cache = cx.node().cache(CACHE)?;
        Ok(Self { last: cache.get("ticket")?.unwrap_or(0), cache })
    }

    #[call]
    fn next(&mut self) -> u64 {
        self.last += 1;
        self.cache.put("ticket", &self.last).unwrap();
        self.last
    }
}

type Outcome = Result<Answer, Box<dyn std::error::Error + Send + Sync>>;

/// What the clients of one node share.
pub(super) struct Client {
    node: Node,
    cache: Cache,
    /// The supervisor of the placed children, and how many it has accepted.
    workers: Pid<Supervisor>,
    worker_count: AtomicUsize,
    /// The supervisor of the children with cluster names.
    named: Pid<Supervisor>,
    history: History,
}

impl Client {
    pub(super) async fn start(node: Node, history: History) -> Self {
        let cache = node.cache(CACHE).unwrap();
        // These reads follow the start or the connection at once.
        for key in SETTINGS {
            history.record(&node, Answer::Setting(cache.get(key).unwrap()));
        }

        let tickets = spec::<Tickets>(()).cluster_name("tickets");
        Supervisor::one_for_one().child(tickets).start(&node).await.unwrap();
        let workers = Supervisor::dynamic().start(&node).await.unwrap();
        let named = Supervisor::dynamic().start(&node).await.unwrap();
        Self { node, cache, workers, worker_count: AtomicUsize::new(0), named, history }
    }

    pub(super) async fn run(&self, is_done: &AtomicBool) {
        while !is_done.load(SeqCst) {
            let burst_len = [1, 1, 1, 5][self.history.random(0..4) as usize];
            join_all((0..burst_len).map(|_| self.act())).await;
            sleep(ms(self.history.random(0..30))).await;
        }
    }

    /// Waits until each placed child that was accepted runs, wherever that is by now.
    pub(super) async fn await_children(&self) {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let children = self.workers.which_children().await.unwrap();
            let running = children.iter().filter(|child| child.pid.is_some()).count();
            if running == self.worker_count.load(SeqCst) {
                return;
            }
            assert!(Instant::now() < deadline, "{children:?}");
            sleep(ms(10)).await;
        }
    }

    async fn act(&self) {
        let key = self.history.contested_key();
        let outcome = match self.history.random(0..16) {
            0 => self.claim(key, self.node.name().clone()).await,
            1 => self.claim(key, self.any_node()).await,
            2 => self.spawn_named(key, self.node.name().clone()).await,
            3 => self.spawn_named(key, self.any_node()).await,
            4 => self.find_or_start(key, self.node.name().clone()).await,
            5 => self.find_or_start(key, self.any_node()).await,
            6 => self.start_named_child(key).await,
            7 | 8 => self.call_by_name(key).await,
            9 => self.take_ticket().await,
            10 => self.spawn_member().await,
            11 => self.place_child().await,
            12 => self.write_defaults(),
            13 => self.write_and_confirm().await,
            14 => self.read_confirmed(),
            _ => self.use_session(key).await,
        };
        self.history
            .record(&self.node, outcome.unwrap_or_else(|error| Answer::Failed(error.to_string())));
    }

    fn any_node(&self) -> NodeId {
        let mut nodes = self.node.nodes();
        nodes.push(self.node.name().clone());
        nodes.swap_remove(self.history.random(0..nodes.len() as u64) as usize)
    }
}

/// Names and the singleton.
impl Client {
    async fn claim(&self, name: String, on: NodeId) -> Outcome {
        let room = self.node.on(&on).spawn::<Room>(()).await?;
        match self.node.names().claim(&name, &room).await {
            Ok(()) => Ok(Answer::Owner { name, pid: room.any().clone() }),
            Err(NamesError::Refused(NameError::Taken { owner })) => {
                // The loser keeps running.
                room.enter().await?;
                Ok(Answer::Owner { name, pid: owner })
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn spawn_named(&self, name: String, on: NodeId) -> Outcome {
        match self.node.on(&on).spawn::<Room>(()).cluster_name(&name).await {
            Ok(room) => Ok(Answer::Owner { name, pid: room.any().clone() }),
            Err(SpawnError::NameTaken(_)) => Ok(Answer::Taken { name }),
            Err(error) => Err(error.into()),
        }
    }

    async fn find_or_start(&self, name: String, on: NodeId) -> Outcome {
        let room =
            self.node.names().find_or_start(&name, self.node.on(&on).spawn::<Room>(())).await?;
        Ok(Answer::Owner { name, pid: room.any().clone() })
    }

    async fn start_named_child(&self, name: String) -> Outcome {
        match self.named.start_child(spec::<Room>(()).cluster_name(&name)).await {
            Ok(pid) if self.node.is_alive(&pid) => Ok(Answer::Owner { name, pid }),
            // A standby has a pid that no actor has.
            Ok(_) => Ok(Answer::Nothing),
            Err(StartChildError::Failed(SpawnError::NameTaken(_))) => Ok(Answer::Taken { name }),
            Err(error) => Err(error.into()),
        }
    }

    async fn call_by_name(&self, name: String) -> Outcome {
        if self.node.names().whereis(&name).is_none() {
            return Ok(Answer::Nothing);
        }
        let pid = self.node.names().get::<Room>(&name).enter().timeout(secs(2)).await?;
        Ok(Answer::Owner { name, pid })
    }

    async fn take_ticket(&self) -> Outcome {
        Ok(Answer::Ticket(self.node.names().get::<Tickets>("tickets").next().await?))
    }
}

/// Groups, remote spawns and children.
impl Client {
    async fn spawn_member(&self) -> Outcome {
        let room = self.node.on(&self.any_node()).spawn::<Room>(()).group(GROUP).await?;
        Ok(Answer::Member(room.enter().await?))
    }

    async fn place_child(&self) -> Outcome {
        self.workers.start_child(spec_on::<Room>(Placement::Spread, ())).await?;
        self.worker_count.fetch_add(1, SeqCst);
        Ok(Answer::Nothing)
    }
}

/// The cache.
impl Client {
    fn write_defaults(&self) -> Outcome {
        self.cache.increment(VISITS, 1)?;
        self.history.record(&self.node, Answer::Counted);

        self.cache.put_if_absent(SETTINGS[0], &0_u64)?;
        Ok(Answer::Setting(self.cache.update(SETTINGS[1], |value| value.or(Some(0)))?))
    }

    async fn write_and_confirm(&self) -> Outcome {
        let key = format!("order/{}", self.history.random(0..u64::MAX));
        let by = self.node.nodes();
        self.cache.put(&key, &true)?;
        self.cache.confirm(Confirm::Connected, DEADLINE).await?;
        Ok(Answer::Confirmed { key, by })
    }

    fn read_confirmed(&self) -> Outcome {
        let missing = self
            .history
            .confirmed_by(self.node.name())
            .into_iter()
            .find(|key| !self.cache.contains(key));
        Ok(missing.map_or(Answer::Nothing, Answer::Unread))
    }

    /// One client logs the user of a key in. The others renew the session, or log the user out.
    async fn use_session(&self, user: String) -> Outcome {
        let key = format!("session/{user}");
        if self.history.is_first_use(&key) {
            match self.history.random(0..3) {
                0 => self.cache.put_with_ttl(&key, &true, secs(600))?,
                1 => _ = self.cache.put_if_absent_with_ttl(&key, &true, secs(600))?,
                _ => _ = self.cache.put_versioned_with_ttl(&key, 1, &true, secs(600))?,
            }
            return Ok(Answer::LoggedIn(key));
        }

        if self.history.random(0..4) == 0 && self.cache.try_remove(&key)? {
            return Ok(Answer::LoggedOut(key));
        }
        for _ in 0..3 {
            self.cache.set_ttl(&key, secs(600))?;
            sleep(ms(1)).await;
        }
        Ok(Answer::Nothing)
    }
}
