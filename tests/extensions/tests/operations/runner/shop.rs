//! A small service, which the runner's own tests also run as a process.

use starlings::nodes::NodeBuilder;
use starlings::prelude::*;
use starlings_fixtures::{ms, secs};
use starlings_runner::Runner;
use tokio::time::sleep;

pub(crate) struct Printer;

#[actor(name = "test.printer")]
impl Printer {
    fn init() -> Self {
        Self
    }

    #[call]
    async fn label(&self) {
        sleep(ms(200)).await;
    }

    #[cast]
    fn jam(&mut self) -> Result<(), String> {
        Err("a bad label".into())
    }
}

/// Its supervisor gives up at the first crash.
pub(crate) fn shop() -> Runner {
    let printer = spec::<Printer>(()).name("printer").group("printers");
    let tree = Supervisor::one_for_one().intensity(0, secs(1)).child(printer);
    Runner::new("shop").configure(NodeBuilder::spawnable::<Printer>).tree(tree)
}
