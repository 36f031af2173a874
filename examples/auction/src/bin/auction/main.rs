//! Runs the auction house: three nodes as child processes, or one node with `--node`.

mod launcher;
mod node;
mod options;

use std::process::ExitCode;

use options::Options;

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    let options = Options::parse();
    if options.is_node {
        return Ok(node::run(options.is_child).await);
    }
    launcher::run(&options.cluster).await?;
    Ok(ExitCode::SUCCESS)
}
