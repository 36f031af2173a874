//! Tasks that share a socket, each with one request in flight. This is the fair baseline for `remote_call_64` and
//! `remote_spawn_64`, because a single task that writes all requests itself never has to wake a caller.

use std::time::Instant;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;

use super::{Frame, Pair, Reader, Writer};
use crate::child::{CALLERS, Result, SMALL_BYTES, by_all, check, payload, rate, weight};
use crate::cost::Meter;
use crate::figure::Figure;

type Answer = oneshot::Sender<u64>;

/// A frame, and the channel for its answer if it expects one.
type Request = (Frame, Option<Answer>);

type Requests = mpsc::UnboundedSender<Request>;

pub async fn call(mut pair: Pair, count: u64) -> Result<Figure> {
    let payload = Bytes::from(payload(SMALL_BYTES));
    pair.writer.put(&Frame::Put(payload.clone())).await?;
    pair.writer.flush().await?;
    let (figure, sum) = by_callers(pair, count, total).await?;
    check("the sum", sum, count * weight(&payload))?;
    Ok(figure)
}

pub async fn spawn(pair: Pair, count: u64) -> Result<Figure> {
    let (figure, sum) = by_callers(pair, count, come_and_go).await?;
    check("the answers", sum, count)?;
    Ok(figure)
}

async fn by_callers<F>(pair: Pair, count: u64, one: fn(Requests, u64) -> F) -> Result<(Figure, u64)>
where
    F: Future<Output = Result<u64>> + Send + 'static,
{
    let meter = Meter::start(pair.server.id())?;
    let start = Instant::now();
    let (requests, gathered) = mpsc::unbounded_channel();
    let (sent, waiting) = mpsc::unbounded_channel();
    tokio::spawn(write(pair.writer, gathered, sent));
    tokio::spawn(read(pair.reader, waiting));
    let sum = by_all(CALLERS, count, |each| one(requests.clone(), each)).await?;
    Ok((meter.stop(rate(count, start).into(), count)?, sum))
}

async fn ask(requests: &Requests, frame: Frame) -> Result<u64> {
    let (answer, answered) = oneshot::channel();
    requests.send((frame, Some(answer)))?;
    Ok(answered.await?)
}

async fn total(requests: Requests, count: u64) -> Result<u64> {
    let mut sum = 0;
    for _ in 0..count {
        sum += ask(&requests, Frame::Get).await?;
    }
    Ok(sum)
}

async fn come_and_go(requests: Requests, count: u64) -> Result<u64> {
    let mut sum = 0;
    for _ in 0..count {
        let task = ask(&requests, Frame::Start).await?;
        sum += ask(&requests, Frame::Ask(task)).await? + 1;
        requests.send((Frame::Stop(task), None))?;
    }
    Ok(sum)
}

/// Writes the queued requests in batches.
async fn write(
    mut writer: Writer,
    mut requests: mpsc::UnboundedReceiver<Request>,
    sent: mpsc::UnboundedSender<Answer>,
) -> Result<()> {
    while let Some(first) = requests.recv().await {
        // The first request woke this task, and others are about to follow. Yielding to them doubles the throughput.
        yield_now().await;
        let mut next = Some(first);
        while let Some((frame, answer)) = next {
            writer.put(&frame).await?;
            answer.map(|answer| sent.send(answer)).transpose()?;
            next = requests.try_recv().ok();
        }
        writer.flush().await?;
    }
    Ok(())
}

/// Passes answers to their callers. Answers arrive in the order of their requests.
async fn read(mut reader: Reader, mut waiting: mpsc::UnboundedReceiver<Answer>) -> Result<()> {
    while let Some(Frame::Sum(sum) | Frame::Started(sum) | Frame::Answer(_, sum)) =
        reader.next().await?
    {
        let answer = waiting.recv().await.ok_or("an answer to nobody")?;
        answer.send(sum).map_err(|_| "a caller that is gone")?;
    }
    Err("no sum from the server".into())
}
