//! Tests of `#[local]` parameters and methods.

use std::sync::Arc;

use starlings_runtime::internal::services::NodeForServices;
use starlings_runtime::{
    CallError, CastError, Node, Remote as _, RunError, SpawnError, actor, remote,
};

use crate::bridge::Bridge;
use crate::fixture::{node, parts};

type Engine = Arc<dyn Fn(u32) -> u32 + Send + Sync>;

struct Worker(u32, Engine);

#[actor(name = "test.engine_worker", crate = starlings_runtime)]
impl Worker {
    fn init(#[local] engine: Engine, input: u32) -> Self {
        Self(input, engine)
    }

    #[call]
    #[local]
    fn engine(&self) -> anyhow::Result<Engine> {
        Ok(Arc::clone(&self.1))
    }

    #[cast]
    #[local]
    fn replace(&mut self, engine: Engine) {
        self.1 = engine;
    }

    #[call]
    fn output(&self) -> u32 {
        self.1(self.0)
    }
}

mod without_local_parts {
    pub(super) struct Worker;

    #[starlings_runtime::actor(name = "test.engine_worker", crate = starlings_runtime)]
    impl Worker {
        fn init(_input: u32) -> Self {
            Self
        }

        #[call]
        fn output(&self) -> u32 {
            0
        }
    }
}

#[remote(name = "test.apply", crate = starlings_runtime)]
fn apply(input: u32, #[local] engine: Engine) -> u32 {
    engine(input)
}

fn host(name: &str, factor: u32) -> Node {
    let mut parts = parts(name, 1);
    parts.add_spawnable::<Worker>().unwrap();
    parts.add_function::<apply>().unwrap();
    parts.provide::<Engine>(Arc::new(move |input| input * factor));
    parts.start()
}

#[tokio::test(start_paused = true)]
async fn local_parameters_come_from_the_node_that_runs_the_code() {
    let a = node("a@h");
    for (name, factor) in [("b@h", 2), ("c@h", 3)] {
        let host = host(name, factor);
        let _bridge = Bridge::between(&a, &host);
        let worker = a.on(host.name()).spawn::<Worker>(10).await.unwrap();
        assert_eq!(worker.output().await, Ok(10 * factor));
        assert_eq!(a.on(host.name()).run(apply, 5).await, Ok(5 * factor));
    }
}

#[test]
fn local_parts_change_no_key() {
    assert_eq!(Worker::methods(), without_local_parts::Worker::methods());
}

#[tokio::test(start_paused = true)]
async fn a_missing_resource_is_named_beside_the_provided_ones() {
    let mut parts = parts("a@h", 1);
    parts.add_function::<apply>().unwrap();
    parts.provide(7_u8);
    let node = parts.start();
    let text = node.check_provided().unwrap_err().to_string();
    assert!(text.contains("does not provide a `alloc::sync::Arc<dyn") && text.ends_with("`u8`"));
    let spawned = node.spawn::<Worker>(1).await;
    assert!(matches!(spawned, Err(SpawnError::InitFailed(it)) if it.message() == Some(&text)));
    let ran = node.on(node.name()).run(apply, 1).await;
    assert!(matches!(ran, Err(RunError::Down(it)) if it.message() == Some(&text)));
}

#[tokio::test(start_paused = true)]
async fn a_local_method_works_only_on_the_node_of_its_actor() {
    let (a, b) = (node("a@h"), host("b@h", 2));
    let _bridge = Bridge::between(&a, &b);
    let here = b.spawn::<Worker>(1).await.unwrap();
    here.replace(Arc::new(|_| 9)).unwrap();
    assert_eq!(here.engine().await.unwrap().unwrap()(0), 9);

    let there = a.pid::<Worker>(here.any());
    let is_named = |why: &str, method| why.starts_with(method) && why.contains("own node");
    assert!(
        matches!(there.engine().await, Err(CallError::BadMessage(it)) if is_named(&it, "`engine`"))
    );
    let cast = there.replace(Arc::new(|_| 0));
    assert!(matches!(cast, Err(CastError::BadMessage(it)) if is_named(&it, "`replace`")));
    assert_eq!(there.output().await, Ok(9));
}
