//! A service whose runner lacks the feature `store`, for `.ci/storeless`. It prints `served`, and exits.
//!
//! With an argument, it declares that it has no store.

use std::{io, process::ExitCode, rc::Rc};

use starlings_runner::Runner;

#[tokio::main]
async fn main() -> ExitCode {
    let mut runner = Runner::new("light");
    if std::env::args().len() > 1 {
        runner = runner.without_store();
    }

    // The program may borrow, and need not be `Send`.
    let text = Rc::new("served");
    let service = runner.run(async |node, _stop| {
        node.ready().await;
        println!("{text}");
        io::Result::Ok(())
    });
    service.await
}
