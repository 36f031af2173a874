//! The actor that writes the file: it makes the saves that are due and the steps of a deletion between them, and starts the
//! checkpoints that run in the background.

use std::sync::Arc;
use std::time::Duration;

use starlings_runtime::internal::services::{NodeForServices, Problem, STORAGE_ERROR_PAUSE};
use starlings_runtime::{
    ChildSpec, Cx, ExitReason, Node, RegisterError, Shutdown, TaskDone, Timeout, actor, spec,
};

use super::{DueSave, File};
use crate::proto::State;
use crate::service::Tables;

/// The local name of the actor.
const WRITER: &str = "starlings.tables.file";

/// Time between two steps of a deletion. 10 ms: several saves fit in between on a fast disk.
const STEP_INTERVAL: Duration = Duration::from_millis(10);

/// Tells the actor that a save is due. If there is no actor, its successor makes the save.
pub(super) fn wake(node: &Node) {
    if let Some(writer) = node.whereis(WRITER) {
        node.notify(&writer, Due);
    }
}

/// Returns the child spec of the actor. It must start before the server of the tables.
pub(crate) fn child(tables: Tables, file: Arc<File>) -> ChildSpec {
    tables.node().extension(|| CloseWithNode(Arc::clone(&file)));
    spec::<Writer>((tables, file))
        .id("tables-file")
        .shutdown(Shutdown::After(Duration::from_secs(60)))
}

/// Closes the file when the node drops its services, even if the writer was killed and the program still has a table.
struct CloseWithNode(Arc<File>);

impl Drop for CloseWithNode {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// A save may be due.
#[derive(Debug)]
struct Due;

/// The next step of a deletion is due.
#[derive(Debug)]
struct StepDue;

/// A checkpoint in the background has ended.
#[derive(Debug)]
struct Checkpointed;

#[derive(Debug)]
struct Writer {
    tables: Tables,
    file: Arc<File>,
    retry: Option<Timeout>,
    next_step: Option<Timeout>,
    is_checkpointing: bool,
    /// What this instance has last told the machine about the disk.
    was_full: Option<bool>,
}

// With both options, it has a thread of its own unless the clock is paused.
#[actor(thread = true, service_thread = true, built_in = true, crate = starlings_runtime)]
impl Writer {
    fn init(args: (Tables, Arc<File>), cx: &mut Cx<Self>) -> Result<Self, RegisterError> {
        cx.node().register(WRITER, &cx.pid())?;
        cx.node().notify(cx.pid().any(), Due);
        Ok(Self {
            tables: args.0,
            file: args.1,
            retry: None,
            next_step: None,
            is_checkpointing: false,
            was_full: None,
        })
    }

    #[info]
    async fn due(&mut self, _due: Due, cx: &mut Cx<Self>) {
        self.retry = None;
        let save = self.file.due.lock().clone();
        if let Some(save) = save {
            cx.node().platform().disk_latency().await;
            self.save(&save, cx);
        }
        self.schedule_work(cx);
    }

    #[info]
    fn checkpointed(&mut self, _done: TaskDone<Checkpointed>, cx: &mut Cx<Self>) {
        self.is_checkpointing = false;
        self.schedule_work(cx);
    }

    #[info]
    async fn step_due(&mut self, _due: StepDue, cx: &mut Cx<Self>) {
        self.next_step = None;
        // The handler of a save that is due schedules the step again.
        if self.file.due.lock().is_some() {
            return;
        }
        cx.node().platform().disk_latency().await;
        self.file.delete_step();
        self.schedule_work(cx);
    }

    fn terminate(&mut self, reason: &ExitReason, cx: &mut Cx<Self>) {
        if *reason == ExitReason::Shutdown && cx.node().is_leaving() {
            // This waits for a checkpoint in the background, which would keep the file locked.
            self.file.checkpoint_if_due();
            self.file.close();
        }
    }
}

impl Writer {
    fn save(&mut self, save: &DueSave, cx: &mut Cx<Self>) {
        let saved = self.file.save(save);
        let failure = saved.as_ref().err().map(ToString::to_string);
        let node = cx.node().name();
        let path = self.file.path.display();
        match (std::mem::replace(&mut *self.file.failure.lock(), failure.clone()), &failure) {
            (before, Some(why)) => {
                starlings_runtime::report_error!(cx.node(), Problem::error("TablesNotSaved", &path.to_string(), why),
                    is_logged: before.is_none(),
                    "the tables cannot be saved to their file; this node retries every second", %node, %path, why);
            }
            (Some(_), None) => {
                tracing::info!(%node, %path, "the tables can be saved to their file again");
            }
            (None, None) => {}
        }
        cx.node().state_waiters().wake();
        self.retry = failure.is_some().then(|| cx.timeout(STORAGE_ERROR_PAUSE, Due));
        if failure.is_none() {
            *self.file.due.lock() = None;
            self.tables.driver().apply(State::saved);
        }
        if let Ok(Some(replaced)) = saved {
            drop(cx.node().platform().spawn_blocking(move || drop(replaced)));
        }
    }

    /// Tells the machine and the operator whether the disk is full. During a checkpoint, that waits for its end.
    fn watch_space(&mut self, cx: &mut Cx<Self>) {
        let Some(is_full) = self.file.check_full() else { return };
        let was_full = self.was_full.replace(is_full);
        if was_full != Some(is_full) {
            self.tables.driver().apply(|state, _, _| state.set_disk_full(is_full));
        }
        let (node, path) = (cx.node().name(), self.file.path.display());
        if is_full {
            starlings_runtime::report_error!(cx.node(), Problem::error("TablesDiskFull", &path.to_string(), &""),
                is_logged: was_full != Some(true),
                "the disk of the tables file is full, so writes that add data are refused: remove rows or enlarge the volume", %node, %path);
            self.retry.get_or_insert_with(|| cx.timeout(STORAGE_ERROR_PAUSE, Due));
        } else if was_full == Some(true) {
            tracing::info!(%node, %path, "the disk of the tables file has space again");
        }
    }

    /// Starts a checkpoint, and schedules a step of a deletion, if they are due.
    fn schedule_work(&mut self, cx: &mut Cx<Self>) {
        self.watch_space(cx);
        if !self.is_checkpointing && self.file.is_background_checkpoint_due() {
            self.is_checkpointing = true;
            let (file, platform) = (Arc::clone(&self.file), cx.node().platform().clone());
            cx.task(async move {
                platform.disk_latency().await;
                let _ = platform.spawn_blocking(move || drop(file.checkpoint_if_due())).await;
                Checkpointed
            });
        }
        if self.next_step.is_none() && self.file.is_deleting() {
            self.next_step = Some(cx.timeout(STEP_INTERVAL, StepDue));
        }
    }
}
