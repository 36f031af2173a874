//! One ractor actor and its workloads, which run both on Starlings and on `ractor_cluster`.
//!
//! Each program declares `SinkMessage` with its own attribute.

use std::time::Instant;

use ractor::{Actor, ActorProcessingErr, ActorRef, call as ask};

use super::SinkMessage;
use crate::child::{self, CALLERS, SMALL_BYTES, by_all, check, payload, rate, weight};
use crate::cost::Meter;
use crate::figure::Figure;

pub struct Sink;

impl Actor for Sink {
    type Msg = SinkMessage;
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<SinkMessage>, (): ()) -> Result<u64, ActorProcessingErr> {
        Ok(0)
    }

    async fn handle(
        &self,
        _: ActorRef<SinkMessage>,
        message: SinkMessage,
        sum: &mut u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SinkMessage::Put(payload) => *sum += weight(&payload),
            SinkMessage::Get(reply) => reply.send(*sum)?,
        }
        Ok(())
    }
}

pub fn put(sink: &ActorRef<SinkMessage>, payload: Vec<u8>) -> child::Result<()> {
    sink.cast(SinkMessage::Put(payload))
        .map_err(|error| error.to_string().into())
}

pub async fn get(sink: &ActorRef<SinkMessage>) -> child::Result<u64> {
    ask!(sink, SinkMessage::Get).map_err(|error| error.to_string().into())
}

pub async fn cast(
    sink: &ActorRef<SinkMessage>,
    server: u32,
    bytes: u32,
    count: u64,
) -> child::Result<Figure> {
    let payload = payload(bytes);
    let meter = Meter::start(server)?;
    let start = Instant::now();
    for _ in 0..count {
        put(sink, payload.clone())?;
    }
    let sum = get(sink).await?;
    let rate = rate(count, start);
    let figure = meter.stop(rate.into(), count)?;
    check("the sum", sum, count * weight(&payload))?;
    Ok(figure)
}

pub async fn call(sink: &ActorRef<SinkMessage>, server: u32, count: u64) -> child::Result<Figure> {
    let payload = payload(SMALL_BYTES);
    put(sink, payload.clone())?;
    let meter = Meter::start(server)?;
    let start = Instant::now();
    let sum = total(sink.clone(), count).await?;
    let rate = rate(count, start);
    let figure = meter.stop(rate.into(), count)?;
    check("the sum", sum, count * weight(&payload))?;
    Ok(figure)
}

pub async fn call_64(
    sink: &ActorRef<SinkMessage>,
    server: u32,
    count: u64,
) -> child::Result<Figure> {
    let payload = payload(SMALL_BYTES);
    put(sink, payload.clone())?;
    let meter = Meter::start(server)?;
    let start = Instant::now();
    let sum = by_all(CALLERS, count, |each| total(sink.clone(), each)).await?;
    let rate = rate(count, start);
    let figure = meter.stop(rate.into(), count)?;
    check("the sum", sum, count * weight(&payload))?;
    Ok(figure)
}

/// The sum of the answers to `count` calls.
async fn total(sink: ActorRef<SinkMessage>, count: u64) -> child::Result<u64> {
    let mut sum = 0;
    for _ in 0..count {
        sum += get(&sink).await?;
    }
    Ok(sum)
}
