//! The top supervisor of a service whose children keep crashing.

use std::time::Duration;

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings::supervision::SupervisorSpec;
use starlings_runner::{Runner, StartError};
use starlings_runtime::internal::builder::NodeForBuilder;
use starlings_testing::World;
use tokio::time::sleep;

struct Parser;

#[actor(name = "parser")]
impl Parser {
    fn init() -> Self {
        Self
    }

    #[call]
    fn parse(&self, text: String) -> u32 {
        text.parse().unwrap()
    }
}

fn tree() -> SupervisorSpec {
    Supervisor::one_for_one().child(spec::<Parser>(()).name("parser"))
}

async fn serve(tree: SupervisorSpec, builder: NodeBuilder) -> Result<Node, StartError> {
    Runner::new("app").without_store().tree(tree).start_on(builder).await
}

async fn crash(node: &Node, count: u32) {
    for _ in 0..count {
        node.get::<Parser>("parser").parse("x".into()).await.unwrap_err();
        sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn it_backs_off_and_reports_that_until_the_children_have_run_for_five_seconds() {
    for is_nested in [false, true] {
        World::seeds(1).allow_actor_panics().run(async |world| {
            let nested = Supervisor::one_for_one().child(tree().into_child("inner"));
            let top = if is_nested { nested } else { tree() };
            let [node] = world.start(["a"], async move |it| serve(top.clone(), it).await).await?;
            crash(&node, 3).await;
            assert!(!node.is_backing_off());

            crash(&node, 20).await;
            assert!(node.is_backing_off() && !node.is_leaving());
            assert!(node.problems().iter().any(|problem| problem.kind == "CrashLoop"));

            assert_eq!(node.get::<Parser>("parser").parse("7".into()).await?, 7);
            sleep(Duration::from_millis(5100)).await;
            assert!(!node.is_backing_off());
            Ok(())
        });
    }
}

#[test]
fn crashes_at_a_rate_that_the_intensity_allows_do_not_keep_it_backing_off() {
    World::seeds(1).allow_actor_panics().run(async |world| {
        let [node] = world.start(["a"], async move |it| serve(tree(), it).await).await?;
        crash(&node, 4).await;
        assert!(node.is_backing_off());

        for _ in 0..3 {
            sleep(Duration::from_secs(4)).await;
            crash(&node, 1).await;
        }
        assert!(!node.is_backing_off());
        Ok(())
    });
}

#[test]
fn it_gives_up_if_the_program_has_set_an_intensity() {
    World::seeds(1).allow_actor_panics().run(async |world| {
        let limited = || tree().intensity(3, Duration::from_secs(5));
        let [node] = world.start(["a"], async move |it| serve(limited(), it).await).await?;
        crash(&node, 4).await;
        assert!(node.is_leaving());
        Ok(())
    });
}
