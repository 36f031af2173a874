//! A complete runtime with actors, which receives arbitrary bytes on a session.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use starlings_runtime::internal::builder::{NodeForBuilder, NodeParts};
use starlings_runtime::internal::transport::{
    Outlet, OutletError, SessionInfo, SessionIngress, Urgency,
};
use starlings_runtime::{
    Actor, AnyPid, BoxFuture, Cx, Down, DownReason, Envelope, Exit, LaneKey, MethodKey, Node, Pid,
    Placement, RemoteFunction, Supervisor, WireError, actor, method_key, remote, spec_on,
};
use tokio::runtime::{Builder, Runtime};

use super::handshake::instance;
use crate::parts;

/// An actor with a method of each kind.
#[derive(Debug)]
pub struct Counter(i64);

#[actor(crate = starlings_runtime, name = "fuzz.counter")]
impl Counter {
    fn init(start: i64, cx: &mut Cx<Self>) -> Self {
        cx.monitor_nodes();
        Self(start)
    }

    #[cast]
    fn add(&mut self, k: i64) {
        self.0 = self.0.wrapping_add(k);
    }

    #[cast]
    fn note(&mut self, text: String, more: Option<Vec<u8>>) {
        let length = text.len() + more.map_or(0, |more| more.len());
        self.0 = self.0.wrapping_add(i64::try_from(length).unwrap_or_default());
    }

    #[call]
    fn get(&self) -> i64 {
        self.0
    }

    #[info]
    fn down(&mut self, down: Down) {
        self.0 = self.0.wrapping_add(i64::try_from(down.pid.serial()).unwrap_or_default());
    }

    #[info]
    fn exited(&mut self, exit: Exit) {
        self.0 = self.0.wrapping_add(i64::from(exit.linked));
    }
}

/// A function that other nodes run.
#[remote(crate = starlings_runtime, name = "fuzz.total")]
fn total(numbers: Vec<i64>, note: Option<String>) -> Result<i64, String> {
    let sum = numbers.into_iter().fold(0_i64, i64::wrapping_add);
    note.map_or(Ok(sum), Err)
}

/// An outlet to the peer, which accepts every envelope and keeps the last one.
#[derive(Debug, Default)]
struct Sink(Mutex<Vec<u8>>);

impl Outlet for Sink {
    fn send(
        &self,
        _: LaneKey,
        _: Urgency,
        encode: &mut dyn FnMut(&mut Envelope) -> Result<(), WireError>,
    ) -> Result<(), OutletError> {
        let mut envelope = Envelope::default();
        encode(&mut envelope).map_err(|error| OutletError::Encode(error.to_string()))?;
        *self.0.lock().expect("not poisoned") = envelope.into();
        Ok(())
    }

    fn ready(self: Arc<Self>, _: LaneKey) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn close(&self, _: DownReason) {}
}

thread_local! {
    static RUNTIME: Runtime = Builder::new_current_thread().enable_time().build().expect("a runtime");
}

/// A node with a counter and a supervisor.
struct Scene {
    node: Node,
    counter: Pid<Counter>,
    supervisor: Pid<Supervisor>,
}

impl Scene {
    async fn new() -> Self {
        let mut parts = NodeParts::new(instance("a@h"));
        parts.add_spawnable::<Counter>().expect("one type");
        parts.add_function::<total>().expect("one function");
        let node = parts.start();
        let counter = node.spawn::<Counter>(1).await.expect("a counter");
        node.register("named", &counter).expect("a free name");
        let supervisor = node.spawn::<Supervisor>(Supervisor::one_for_one());
        let supervisor = supervisor.await.expect("a supervisor");
        Self { node, counter, supervisor }
    }

    fn session(&self, greeting: Vec<u8>) -> Option<SessionIngress> {
        self.session_into(greeting, Arc::default())
    }

    fn session_into(&self, greeting: Vec<u8>, sink: Arc<Sink>) -> Option<SessionIngress> {
        let info = SessionInfo { peer: instance("b@h"), hidden: false, greeting };
        self.node.ingress().session_up(info, sink).ok()
    }

    fn far<A: Actor>(&self, serial: u64) -> Pid<A> {
        self.node.pid(&AnyPid::unbound(instance("b@h"), serial))
    }

    /// Checks that the node can still spawn, call and shut down.
    async fn is_well(&self) {
        let counter = self.node.spawn::<Counter>(1).await.expect("it spawns");
        assert_eq!(counter.get().await, Ok(1));
        self.node.shutdown().await;
    }
}

/// The name and the key of the function.
pub(crate) fn function() -> (&'static str, MethodKey) {
    (total::NAME, total::key())
}

/// The first counter's serial, the key of the arguments of a spawn, and a greeting.
pub(crate) fn facts() -> (u64, starlings_runtime::MethodKey, Vec<u8>) {
    RUNTIME.with(|runtime| {
        runtime.block_on(async {
            let scene = Scene::new().await;
            let greeting = scene.node.ingress().greeting();
            let args = method_key::<i64, ()>("fuzz.counter", "init");
            (scene.counter.any().serial(), args, greeting)
        })
    })
}

/// Returns the envelope with which another node asks the supervisor to start a child.
pub(crate) fn asks_for_child() -> Vec<u8> {
    RUNTIME.with(|runtime| {
        runtime.block_on(async {
            let (scene, sink) = (Scene::new().await, Arc::<Sink>::default());
            let greeting = scene.node.ingress().greeting();
            let _session =
                scene.session_into(greeting, Arc::clone(&sink)).expect("its own greeting");
            let far = scene.far::<Supervisor>(scene.supervisor.any().serial());
            let child = spec_on::<Counter>(Placement::Here, 1).name("asked");
            let asked = far.start_child(child);
            assert!(tokio::time::timeout(Duration::ZERO, asked).await.is_err(), "nobody answers");
            sink.0.lock().expect("not poisoned").clone()
        })
    })
}

/// Each part is an envelope.
pub fn run(bytes: &[u8]) {
    RUNTIME.with(|runtime| {
        runtime.block_on(async {
            let scene = Scene::new().await;
            let greeting = scene.node.ingress().greeting();
            let session = scene.session(greeting).expect("its own greeting");
            let far = scene.far::<Counter>(7);
            let monitor = scene.node.monitor(&far);
            let call = far.get().send();
            for part in parts(bytes) {
                if session.deliver_whole(part.to_vec()).is_err() {
                    break;
                }
                tokio::task::yield_now().await;
            }
            session.down(DownReason::Closed);
            assert!(scene.node.nodes().is_empty(), "the session is over");
            // The monitor and the call must complete at the latest when the session closes.
            let (_, _) = (monitor.await, call.await);
            scene.is_well().await;
        });
    });
}

/// Uses the whole input as a peer's greeting.
pub fn greet(bytes: &[u8]) {
    RUNTIME.with(|runtime| {
        runtime.block_on(async {
            let scene = Scene::new().await;
            if let Some(session) = scene.session(bytes.to_vec()) {
                let far = scene.far::<Counter>(7);
                let _ = (far.add(1), far.note(String::new(), None));
                let _ = scene.node.types_of(far.any().node());
                session.down(DownReason::Closed);
            }
            assert!(scene.node.nodes().is_empty());
            scene.is_well().await;
        });
    });
}
