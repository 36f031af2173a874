//! Actors that are spawned with a cluster name.

use starlings::pipe::MemoryNetwork;
use starlings::prelude::*;
use starlings::spawning::SpawnError;
use starlings::until;
use starlings_fixtures::{DEADLINE, paused};

struct Leader;

#[actor(name = "named.leader")]
impl Leader {
    fn init(cx: &mut Cx<Self>) -> Result<Self, ExitReason> {
        let owner = cx.node().names().whereis("leader");
        if owner.as_ref() == Some(cx.pid().any()) {
            Ok(Self)
        } else {
            Err(ExitReason::error("no name"))
        }
    }
}

async fn start(network: &MemoryNetwork, name: &str) -> Node {
    paused::builder(network, name).full_mesh(false).spawnable::<Leader>().start().await.unwrap()
}

/// Goal: an actor owns its cluster name before its `init` runs, whether it is spawned locally or remotely. A second spawn
/// is refused and leaves no actor behind. The name is free once the actor has exited.
// promise: name.spawn: An actor that is spawned with `cluster_name` owns the name before its `init` runs, or is not
// started.
#[tokio::test(start_paused = true)]
async fn a_spawn_takes_a_name_of_the_cluster() {
    let network = MemoryNetwork::default();
    let (a, b) = (start(&network, "a").await, start(&network, "b").await);
    b.connect(a.name(), Some("memory:a")).await.unwrap();
    for place in [a.name(), b.name()] {
        let leader = a.on(place).spawn::<Leader>(()).cluster_name("leader").await.unwrap();
        for node in [&a, &b] {
            let knows = async || node.names().whereis("leader") == Some(node.bind(leader.any()));
            until(DEADLINE, knows).await.unwrap();
            let refused = a.on(node.name()).spawn::<Leader>(()).cluster_name("leader").await;
            assert_eq!(refused.unwrap_err(), SpawnError::NameTaken("leader".to_owned()));
        }
        let end = a.monitor(&leader);
        a.kill(&leader);
        end.await;
        assert_eq!(a.names().whereis("leader"), None);
        until(DEADLINE, async || b.names().whereis("leader").is_none()).await.unwrap();
    }
    let spec = spec::<Leader>(()).cluster_name("leader");
    let supervisor = Supervisor::one_for_one().child(spec).start(&b).await.unwrap();
    assert!(b.names().whereis("leader").is_some());
    b.kill(&supervisor);
    until(DEADLINE, async || a.names().whereis("leader").is_none()).await.unwrap();
}
