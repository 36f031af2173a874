//! The checkpoints of residents, which are new in 0.1.7.

use std::error::Error;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starlings::keyed::{Checkpoint, CheckpointError, Checkpoints};
use starlings::prelude::*;
use starlings::until;
use starlings_testing::Schemas;

#[derive(Default, Serialize, Deserialize)]
struct Progress {
    lines: u32,
    last_line: String,
}

struct Import(Progress);

#[actor(name = "compat.resumed_import")]
impl Import {
    fn init(cx: &mut Cx<Self>) -> Result<Self> {
        Ok(Self(cx.handed_on_or_default()?))
    }

    #[call]
    async fn add(&mut self, line: String, cx: &mut Cx<Self>) -> Result<u32, CheckpointError> {
        let progress = Progress { lines: self.0.lines + 1, last_line: line };
        let checkpoint: Checkpoint = cx.checkpoint(&progress)?;
        self.0 = progress;
        checkpoint.confirmed().await?;
        Ok(self.0.lines)
    }

    #[call]
    fn record_text(&self, cx: &mut Cx<Self>) -> Result<(), CheckpointError> {
        Checkpoints::checkpoint(cx, &String::new()).map(drop)
    }

    #[call]
    fn lines(&self) -> u32 {
        self.0.lines
    }
}

fn may_have_been_recorded(error: &CheckpointError) -> bool {
    match error {
        CheckpointError::NotDeclared | CheckpointError::BadValue(_) => false,
        CheckpointError::WrongType { declared, given } => declared == given,
        CheckpointError::TooLarge { bytes, bytes_max } => bytes <= bytes_max,
        CheckpointError::Unconfirmed => true,
        other => panic!("{other}"),
    }
}

fn assert_auto_traits<T: Send + Sync + Unpin + 'static>() {}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    assert_auto_traits::<Checkpoint>();
    assert_auto_traits::<CheckpointError>();

    let builder = Node::builder("resumed@localhost");
    let _schemas =
        Schemas::of(&builder).residents::<Import>("imports").checkpoints::<Progress>("imports");
    let node = builder.start().await?;
    let imports = Keyed::<Import>::residents().checkpoints::<Progress>().pin_running();
    Supervisor::one_for_one().child(imports.into_child("imports")).start(&node).await?;

    let imports = node.keyed::<Import>("imports");
    imports.start("a", ()).await?;
    let import = imports.get("a");
    assert_eq!(import.add("first".to_owned()).await?, Ok(1));

    let too_large = import.add("x".repeat(1 << 20)).await?.unwrap_err();
    assert!(matches!(too_large, CheckpointError::TooLarge { .. }));
    let wrong_type = import.record_text().await?.unwrap_err();
    assert!(matches!(wrong_type, CheckpointError::WrongType { .. }));
    let not_declared = node.spawn::<Import>(()).await?.add(String::new()).await?.unwrap_err();
    assert_eq!(not_declared, CheckpointError::NotDeclared);
    assert!(![too_large, wrong_type, not_declared].iter().any(may_have_been_recorded));

    let first = import.pid().await?;
    node.kill(&first);
    let has_restarted = async || import.pid().await.is_ok_and(|pid| pid != first);
    until(Duration::from_secs(60), has_restarted).await?;
    assert_eq!(import.lines().await?, 1);

    node.shutdown().await;
    Ok(())
}
