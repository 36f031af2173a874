//! `find_or_start` while the name's local owner is exiting.

use std::sync::Mutex;
use std::time::Duration;

use starlings::NamesError;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings_fixtures::world::mesh;
use starlings_fixtures::{ms, secs, simulate};
use starlings_runtime::internal::services::NodeForServices;
use tokio::time::{Instant, sleep};

const NAME: &str = "hall";
const LOBBY: &str = "lobby";
const USHER: &str = "usher";
const FOREVER: Duration = Duration::from_secs(86_400);

/// The rooms that have begun their `init` on a node.
#[derive(Default)]
struct Opened(Mutex<Vec<Pid<Room>>>);

struct Room {
    closing_time: Duration,
}

#[actor(name = "exiting.room")]
impl Room {
    async fn init(opening_time: Duration, closing_time: Duration, cx: &mut Cx<Self>) -> Self {
        cx.node().extension(Opened::default).0.lock().unwrap().push(cx.pid());
        sleep(opening_time).await;
        Self { closing_time }
    }

    #[call]
    fn join(&self) {}

    #[call]
    fn close(&self, cx: &mut Cx<Self>) {
        cx.stop(ExitReason::Normal);
    }

    #[cast]
    fn close_by_error(&self) -> Result<(), ExitReason> {
        Err(ExitReason::Normal)
    }

    /// Tells the lobby after 100 ms, without blocking the room.
    #[call]
    fn end_round(&self, cx: &mut Cx<Self>) {
        let lobby = cx.node().get::<Lobby>(LOBBY);
        let report = async move {
            sleep(ms(100)).await;
            lobby.note_closed().await
        };
        cx.then(report, |_, noted, _| noted.map_err(ExitReason::error));
    }

    /// Returns whether the room gets its own pid.
    #[call]
    async fn close_and_reopen(&self, cx: &mut Cx<Self>) -> bool {
        cx.stop(ExitReason::Normal);
        open(cx.node(), ms(0)).await == Ok(cx.pid())
    }

    #[call]
    async fn add_member(&self, cx: &mut Cx<Self>) {
        cx.child::<Member>((), |child| child).await.unwrap();
    }

    async fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        sleep(self.closing_time).await;
        if cx.node().whereis(USHER).is_some() {
            cx.node().get::<Usher>(USHER).report_closed().await.unwrap();
        }
    }
}

/// A child of a room. As it stops, it tells the lobby if there is one, and otherwise looks its room up.
struct Member;

#[actor(name = "exiting.member")]
impl Member {
    fn init() -> Self {
        Self
    }

    async fn terminate(&mut self, _: &ExitReason, cx: &mut Cx<Self>) {
        if cx.node().whereis(LOBBY).is_some() {
            cx.node().get::<Lobby>(LOBBY).note_closed().await.unwrap();
        } else {
            open(cx.node(), ms(0)).await.unwrap();
        }
    }
}

struct Lobby;

#[actor(name = "exiting.lobby")]
impl Lobby {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn room(&self, cx: &mut Cx<Self>) -> Pid<Room> {
        open(cx.node(), ms(200)).await.unwrap()
    }

    #[call]
    fn note_closed(&self) {}
}

/// Passes the news of a closed room on to the lobby.
struct Usher(Pid<Lobby>);

#[actor(name = "exiting.usher")]
impl Usher {
    fn init(lobby: Pid<Lobby>) -> Self {
        Self(lobby)
    }

    #[call]
    async fn report_closed(&self) {
        self.0.note_closed().await.unwrap();
    }
}

async fn open(node: &Node, closing_time: Duration) -> Result<Pid<Room>, NamesError> {
    node.names().find_or_start(NAME, node.spawn::<Room>((ms(0), closing_time))).await
}

fn opened(node: &Node) -> Vec<Pid<Room>> {
    node.extension(Opened::default).0.lock().unwrap().clone()
}

fn taken() -> NamesError {
    SpawnError::NameTaken(NAME.to_owned()).into()
}

// promise: name.start.exiting: `find_or_start` waits for a local owner that is exiting, and its callers then share one start.
#[test]
fn the_callers_wait_for_an_exiting_owner_and_share_its_successor() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        open(&a, secs(1)).await.unwrap().close().await.unwrap();

        let mut calls = Vec::new();
        for _ in 0..50 {
            let node = a.clone();
            calls.push(a.task(async move { open(&node, ms(0)).await }));
            sleep(ms(10)).await;
        }
        for call in calls {
            let room = call.await.unwrap().unwrap();
            room.join().await.unwrap();
            assert_eq!(opened(&a)[1..], [room]);
        }
    });
}

#[test]
fn an_owner_that_hangs_in_terminate_fails_each_caller_at_its_own_timeout() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let hung = open(&a, FOREVER).await.unwrap();
        hung.close().await.unwrap();

        let began = Instant::now();
        let fails_after = async |timeout| {
            let spawn = a.spawn::<Room>((ms(0), ms(0))).timeout(timeout);
            assert_eq!(a.names().find_or_start(NAME, spawn).await, Err(taken()));
            assert!((timeout..timeout + ms(200)).contains(&began.elapsed()));
        };
        tokio::join!(fails_after(secs(9)), fails_after(secs(1)));
        assert_eq!(opened(&a).len(), 1);

        a.kill(&hung);
        open(&a, ms(0)).await.unwrap().join().await.unwrap();
    });
}

#[test]
fn the_wait_counts_towards_the_timeout_of_the_spawn() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        open(&a, secs(3)).await.unwrap().close().await.unwrap();

        let slow = a.names().find_or_start(NAME, a.spawn::<Room>((secs(3), ms(0)))).await;
        assert_eq!(slow, Err(SpawnError::Timeout.into()));
    });
}

#[test]
fn an_exiting_owner_gets_its_own_pid() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let room = open(&a, ms(0)).await.unwrap();
        assert_eq!(room.close_and_reopen().timeout(secs(1)).await, Ok(true));
    });
}

#[test]
fn an_actor_gets_the_successor_after_a_short_exit_and_the_owner_if_that_calls_it() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let lobby = a.spawn::<Lobby>(()).await.unwrap();
        let first = lobby.room().await.unwrap();
        first.close().await.unwrap();
        let second = lobby.room().await.unwrap();
        assert_ne!(second, first);

        a.spawn::<Usher>(lobby.clone()).name(USHER).await.unwrap();
        let down = a.monitor(&second);
        second.close().await.unwrap();
        assert_eq!(lobby.room().timeout(secs(1)).await, Ok(second));
        assert_eq!(down.await.reason, ExitReason::Normal);
    });
}

#[test]
fn a_child_waits_only_briefly_for_the_exit_of_its_owner() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let room = open(&a, ms(0)).await.unwrap();
        room.add_member().await.unwrap();

        let began = Instant::now();
        room.close().await.unwrap();
        a.monitor(&room).await;
        assert!(began.elapsed() < secs(1));
    });
}

#[test]
fn an_actor_waits_only_briefly_for_an_owner_whose_child_calls_it() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let lobby = a.spawn::<Lobby>(()).name(LOBBY).await.unwrap();
        let room = lobby.room().await.unwrap();
        room.add_member().await.unwrap();

        room.close().await.unwrap();
        assert_eq!(lobby.room().timeout(secs(1)).await, Ok(room));
    });
}

#[test]
fn the_queued_requests_of_a_lobby_share_one_wait_for_a_room_that_calls_it_through_then() {
    simulate(async |world| {
        let [a] = mesh(&world, ["a"], |builder| builder).await;
        let lobby = a.spawn::<Lobby>(()).name(LOBBY).await.unwrap();
        let room = lobby.room().await.unwrap();
        room.end_round().await.unwrap();
        let down = a.monitor(&room);
        a.stop(&room, ExitReason::Normal);

        for request in [(); 20].map(|()| lobby.room().timeout(secs(1)).send()) {
            assert_eq!(request.await.as_ref(), Ok(&room));
        }
        assert_eq!(down.await.reason, ExitReason::Normal);
    });
}

#[test]
fn a_call_that_a_normal_stop_leaves_unbegun_is_safe_to_retry_on_any_node() {
    for is_by_error in [false, true] {
        simulate(async |world| {
            let [a, b] = mesh(&world, ["a", "b"], |builder| builder).await;
            for caller in [&a, &b] {
                let room = a.spawn::<Room>((ms(0), ms(200))).await.unwrap();
                let room: Pid<Room> = caller.pid(room.any());
                let _closing = if is_by_error {
                    room.close_by_error().unwrap();
                    None
                } else {
                    Some(room.close().send())
                };

                let queued = room.join().send();
                sleep(ms(100)).await;
                assert_eq!(room.join().await, Err(CallError::NoProc), "during `terminate`");
                assert_eq!(queued.await, Err(CallError::NoProc));
            }
        });
    }
}
