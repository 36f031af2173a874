//! The runner as of 0.1.4: its settings, and one definition for a process, a simulated world and the schema lock.

use std::process::ExitCode;

use starlings::prelude::*;
use starlings_runner::{Runner, Settings, SettingsError, Stop};
use starlings_testing::{Schemas, World};

fn shop() -> Runner {
    let runner = Runner::new("shop").configure(|builder| builder.provide(7_u32));
    runner.tree(Supervisor::one_for_one().name("shop"))
}

async fn serve(_node: Node, stop: Stop) -> Result<(), Box<dyn std::error::Error>> {
    stop.clone().await;
    Ok(())
}

async fn run() -> ExitCode {
    let runner = shop().tree_with(async |node| {
        node.open_table::<u64, u64>("prices").await?;
        Ok(Supervisor::one_for_one())
    });
    runner.run(serve).await
}

async fn run_only_the_tree() -> ExitCode {
    shop().run_tree().await
}

fn main() -> Result<(), SettingsError> {
    let settings = Settings::parse("shop", [("STARLINGS_STORE", "memory")])?;
    assert!(settings.warnings().is_empty(), "{settings}");
    let _ = Schemas::of(&shop().into_builder());
    World::seeds(1).run(async |world| {
        let [node] = world.start(["a"], async |builder| shop().start_on(builder).await).await?;
        assert!(node.whereis("shop").is_some());
        Ok(())
    });
    Ok(())
}
