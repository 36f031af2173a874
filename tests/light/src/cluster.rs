//! The light node in one cluster with full nodes.

use starlings::prelude::*;
use starlings::until;

use crate::shell::{COOKIE, Shell};
use crate::{Counter, CounterMethods as _, DEADLINE, Outcome};

const LIGHT: &str = "light@localhost";

/// Starts a full node with each program, and checks that all nodes work together.
pub(crate) async fn check(programs: impl Iterator<Item = String>) -> Outcome {
    let builder = Node::builder(LIGHT).listen("127.0.0.1:0").cookie(COOKIE).port_mapper(None);
    let node = builder.spawnable::<Counter>().start().await?;
    let mut shells = Vec::new();
    for (number, program) in programs.enumerate() {
        let shell = Shell::start(&program, format!("full{number}@localhost"))?;
        node.connect_to(&shell.name).at(&shell.address).await?;
        shells.push(shell);
    }
    assert!(shells.len() >= 2, "give the paths of at least two `starlings` programs");
    tokio::time::timeout(DEADLINE, node.ready()).await?;

    for shell in &mut shells {
        actors_work_in_both_directions(&node, shell).await?;
    }
    full_nodes_share_their_state(&mut shells)?;
    #[cfg(feature = "registry")]
    names_are_shared(&node, &mut shells).await?;
    #[cfg(feature = "cache")]
    caches_are_shared(&node, &shells).await?;

    drop(shells.pop());
    until(DEADLINE, async || node.nodes().len() == shells.len()).await?;
    tokio::time::timeout(DEADLINE, node.shutdown()).await?;
    Ok(())
}

async fn actors_work_in_both_directions(node: &Node, shell: &mut Shell) -> Outcome {
    let there = node.on(&shell.name.parse::<NodeId>()?).spawn::<Counter>(40).await?;
    assert_eq!(there.add_up(2).await?, 42);
    let monitor = node.monitor(&there);
    node.kill(&there);
    tokio::time::timeout(DEADLINE, monitor).await?;

    let here = shell.run(&format!("spawn counter 7 on {LIGHT}"))?;
    let here = here.as_str().ok_or("no pid")?;
    assert_eq!(shell.run(&format!("call {here} get"))?, 7);
    assert!(shell.run(&format!("tree {LIGHT}"))?.to_string().contains("sessions"));
    assert!(shell.run(&format!("stats {LIGHT}"))?.to_string().contains(LIGHT));
    Ok(())
}

/// The full nodes have met only through the light node, which may run neither names nor caches.
fn full_nodes_share_their_state(shells: &mut [Shell]) -> Outcome {
    let mut names = Vec::new();
    for shell in &mut *shells {
        let name = shell.name.clone();
        let counter = shell.run("spawn counter 5")?;
        let counter = counter.as_str().ok_or("no pid")?;
        shell.run(&format!("global register {name} {counter}"))?;
        shell.run("cache open shared")?;
        shell.run(&format!("cache put shared {name} 5"))?;
        names.push((name, counter.to_owned()));
    }
    for shell in shells {
        for (name, counter) in &names {
            shell.wait_for(&format!("cache get shared {name}"), "5")?;
            if *name != shell.name {
                let owner = counter.replace("<0.", &format!("<{name}."));
                shell.wait_for(&format!("global whereis {name}"), &format!("{owner:?}"))?;
            }
        }
    }
    Ok(())
}

#[cfg(feature = "registry")]
async fn names_are_shared(node: &Node, shells: &mut [Shell]) -> Outcome {
    let own = node.spawn::<Counter>(0).cluster_name("light").await?;
    let own = own.to_string().replace("<0.", &format!("<{LIGHT}."));
    for shell in shells {
        assert_eq!(node.names().get::<Counter>(&shell.name).get().await?, 5);
        shell.wait_for("global whereis light", &format!("{own:?}"))?;
    }
    Ok(())
}

#[cfg(feature = "cache")]
async fn caches_are_shared(node: &Node, shells: &[Shell]) -> Outcome {
    let cache = node.open_cache("shared").await?;
    until(DEADLINE, async || shells.iter().all(|shell| cache.contains(&shell.name))).await?;
    Ok(())
}
