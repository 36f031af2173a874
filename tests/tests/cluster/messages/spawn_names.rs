//! An actor gets every group and both names that its spawn or its spec asks for.

use starlings::NodeBuilder;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings::supervision::{Placement, spec_on};
use starlings_fixtures::seeds;

use super::eventually;

struct Clerk;

#[actor(name = "test.clerk")]
impl Clerk {
    fn init() -> Self {
        Self
    }
}

async fn host(builder: NodeBuilder) -> Result<Node, Box<dyn std::error::Error>> {
    Ok(builder.spawnable::<Clerk>().start().await?)
}

/// Checks that `pid` has the local name and the cluster name `name`, and is in the groups `all` and `name`.
async fn has_everything(node: &Node, name: &str, pid: &AnyPid) {
    assert_eq!(node.whereis(name).as_ref(), Some(pid));
    assert_eq!(node.names().whereis(name).as_ref(), Some(pid));
    assert!(node.groups().members(name).contains(pid));
    node.groups().leave("all", pid).unwrap();
    eventually("it has joined once", || !node.groups().members("all").contains(pid)).await;
}

#[test]
fn groups_add_up_and_a_local_name_combines_with_a_cluster_name() {
    seeds(1).run(async |world| {
        let [a, b] = world.start(["a", "b"], host).await?;
        let top = Supervisor::one_for_one().start(&b).await?;
        for (from, here) in [(&b, "local"), (&a, "remote")] {
            let spawn = from.on(b.name()).spawn::<Clerk>(()).group("all").group(here).group("all");
            let pid = spawn.name(here).cluster_name(here).await?;
            has_everything(&b, here, pid.any()).await;

            let name = format!("{here} child");
            let child = spec_on::<Clerk>(Placement::Here, ()).id(&name).group(&name).group("all");
            let top: Pid<Supervisor> = from.pid(top.any());
            let pid = top.start_child(child.cluster_name(&name).name(&name)).await?;
            has_everything(&b, &name, &pid).await;
        }
        Ok(())
    });
}

#[test]
fn a_spawn_that_finds_one_name_taken_leaves_the_other_free() {
    seeds(1).run(async |world| {
        let [a] = world.start(["a"], host).await?;
        a.spawn::<Clerk>(()).name("taken").cluster_name("taken").await?;
        for (local, cluster) in [("taken", "free"), ("free", "taken")] {
            let refused = a.spawn::<Clerk>(()).name(local).cluster_name(cluster).await;
            assert_eq!(refused.unwrap_err(), SpawnError::NameTaken("taken".to_owned()));
            assert_eq!((a.whereis("free"), a.names().whereis("free")), (None, None));
        }
        Ok(())
    });
}
