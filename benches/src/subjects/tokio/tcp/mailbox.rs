//! A socket whose reader passes each message through a channel to a task. This is the least that an actor on another
//! node needs, whereas the bare socket handles a message where it reads it.

use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::{Frame, Responder, accept_all, callers, connect, split};
use crate::child::{self, SMALL_BYTES, Server};
use crate::figure::Figure;
use crate::subjects::{Subject, not_measured};
use crate::workload::Bench;

pub fn measure(bench: Bench, count: u64) -> child::Result<Figure> {
    child::run(async move {
        let server = Server::start_self(&["serve", Subject::TokioMailbox.name()])?;
        let mut pair = connect(Arc::new(server)).await?;
        match bench {
            Bench::RemoteCast64 => pair.cast(SMALL_BYTES, count).await,
            Bench::RemoteCall => pair.call(count).await,
            Bench::RemoteCall64 => callers::call(pair, count).await,
            _ => not_measured(Subject::TokioMailbox, bench),
        }
    })
}

pub fn serve() -> child::Result<()> {
    accept_all(pass_all)
}

async fn pass_all(socket: TcpStream) -> child::Result<()> {
    let (mut reader, writer) = split(socket)?;
    let (mailbox, frames) = mpsc::unbounded_channel();
    tokio::spawn(answer_all(frames, Responder::new(writer)));
    while let Some(frame) = reader.next().await? {
        mailbox.send(frame)?;
    }
    Ok(())
}

async fn answer_all(
    mut frames: mpsc::UnboundedReceiver<Frame>,
    mut responder: Responder,
) -> child::Result<()> {
    while let Some(frame) = frames.recv().await {
        responder.handle(frame).await?;
        // Requests that were queued together are answered in one write.
        if responder.has_answers() && frames.is_empty() {
            responder.writer.flush().await?;
        }
    }
    Ok(())
}
