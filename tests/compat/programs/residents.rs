//! Residents, which are new in 0.1.6.

use std::error::Error;
use std::time::Duration;

use starlings::keyed::{KeyedError, RebalanceStatus};
use starlings::prelude::*;
use starlings::until;
use starlings_testing::Schemas;

struct Import {
    file: String,
    lines: u32,
}

#[actor(name = "compat.import")]
impl Import {
    fn init(file: String, lines: u32) -> Self {
        Self { file, lines }
    }

    #[call]
    fn finish(&self, cx: &mut Cx<Self>) -> (String, u32) {
        cx.stop(ExitReason::Normal);
        (self.file.clone(), self.lines)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let builder = Node::builder("imports@localhost");
    let _schemas = Schemas::of(&builder).residents::<Import>("imports");
    let node = builder.start().await?;
    let imports = Keyed::<Import>::residents().rebalance_running().into_child("imports");
    Supervisor::one_for_one().child(imports).start(&node).await?;

    let imports = node.keyed::<Import>("imports");
    imports.start("a", ("a.csv".to_owned(), 3)).await?;
    imports.start("b", ("b.csv".to_owned(), 4)).await?;
    assert_eq!(imports.list().await?, ["a", "b"]);
    assert_ne!(*node.kinds()[0].rebalance_status(), RebalanceStatus::Occupied);

    let again = imports.start("a", (String::new(), 0)).await;
    assert_eq!(again, Err(KeyedError::InUse("a".to_owned())));
    let large = imports.start("c", ("x".repeat(2 << 20), 0)).await;
    assert!(matches!(large, Err(KeyedError::TooLarge { bytes, bytes_max }) if bytes > bytes_max));

    assert_eq!(imports.get("a").finish().await?, ("a.csv".to_owned(), 3));
    assert!(imports.stop("b").await?);
    until(Duration::from_secs(60), async || imports.list().await == Ok(Vec::new())).await?;
    node.shutdown().await;
    Ok(())
}
