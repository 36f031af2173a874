//! A resident's `terminate` asks whether it ends for good, and its row says why it started. Both are new in 0.1.8.

use std::error::Error;
use std::sync::Mutex;
use std::time::Duration;

use starlings::inspection::Cell;
use starlings::keyed::{ResidentContext, ResidentFate};
use starlings::prelude::*;
use starlings::until;

static FATES: Mutex<Vec<ResidentFate>> = Mutex::new(Vec::new());

struct Session;

#[actor(name = "compat.billed_session")]
impl Session {
    fn init() -> Self {
        Self
    }

    #[cast]
    fn crash(&self) -> Result<(), &'static str> {
        Err("a bug")
    }

    async fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        let fate = ResidentContext::resident_fate(cx, reason).await;
        FATES.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).push(fate);
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let node = Node::builder("billing@localhost").start().await?;
    let sessions = Keyed::<Session>::residents().into_child("sessions");
    Supervisor::one_for_one().child(sessions).start(&node).await?;

    let sessions = node.keyed::<Session>("sessions");
    sessions.start("a", ()).await?;
    sessions.get("a").crash()?;
    let has_restarted = async || {
        let Ok(report) = node.report(node.name(), "residents").await else { return false };
        report.cell(0, "start_reason") == Some(&Cell::from("crash"))
            && report.cell(0, "state") == Some(&Cell::from("running"))
            && matches!(report.cell(0, "age"), Some(Cell::Time(_)))
    };
    until(Duration::from_secs(60), has_restarted).await?;
    sessions.stop("a").await?;
    node.shutdown().await;

    let fates = FATES.lock().map_err(|_| "the lock is poisoned")?;
    assert_eq!(*fates, [ResidentFate::Continues, ResidentFate::Ends]);
    assert!(!fates.contains(&ResidentFate::Unknown));
    Ok(())
}
